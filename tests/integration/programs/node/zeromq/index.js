// A minimal replacement for the zeromq package, used by the tests of follow.mjs where it is not installed.
// It provides a reconnecting SUB socket that speaks ZMTP 3.0 without CURVE (https://rfc.zeromq.org/spec/23/).
const net = require('node:net');

const MORE = 1, LONG = 2, COMMAND = 4, RETRY_MS = 100;
const GREETING = Buffer.alloc(64);
GREETING.set([0xff, 0, 0, 0, 0, 0, 0, 0, 1, 0x7f, 3, 0]);
GREETING.write('NULL', 12);
const READY = Buffer.from('\x04\x19\x05READY\x0bSocket-Type\x00\x00\x00\x03SUB', 'latin1');
const PING = Buffer.from('PING');
const PONG = Buffer.from('\x04\x05\x04PONG', 'latin1'); // the server's PINGs have no context to echo

// Returns the first frame in the bytes, or nothing if it is incomplete.
function readFrame(bytes) {
  const head = bytes[0] & LONG ? 9 : 2;
  if (bytes.length < head) return undefined;
  const end = head + (bytes[0] & LONG ? Number(bytes.readBigUInt64BE(1)) : bytes[1]);
  return bytes.length < end ? undefined : { flags: bytes[0], body: bytes.subarray(head, end), end };
}

class Subscriber {
  constructor({ receiveTimeout = -1 } = {}) {
    Object.assign(this, { receiveTimeout, messages: [], waiting: undefined, subscriptions: [], sockets: new Set() });
  }

  connect(endpoint) {
    if (this.closed) return;
    const { hostname, port } = new URL(endpoint.replace('tcp:', 'http:'));
    const socket = net.connect(Number(port), hostname);
    let bytes = Buffer.alloc(0), greeted = false, frames = [];
    socket.write(Buffer.concat([GREETING, READY]));
    socket.on('data', (data) => {
      if (this.closed) socket.destroy();
      bytes = Buffer.concat([bytes, data]);
      if (!greeted && bytes.length >= GREETING.length) {
        [greeted, bytes] = [true, bytes.subarray(GREETING.length)];
        this.sockets.add(socket);
        this.subscriptions.forEach((subscription) => socket.write(subscription));
      }
      for (let frame; greeted && (frame = readFrame(bytes)); bytes = bytes.subarray(frame.end)) {
        if (frame.flags & COMMAND) {
          if (frame.body.subarray(1, 5).equals(PING)) socket.write(PONG);
          continue;
        }
        frames.push(frame.body);
        if (!(frame.flags & MORE)) [frames] = [[], this.deliver(frames)];
      }
    });
    socket.on('error', () => {});
    socket.on('close', () => {
      this.sockets.delete(socket);
      setTimeout(() => this.connect(endpoint), RETRY_MS);
    });
  }

  subscribe(prefix) {
    const body = Buffer.from(`\x01${prefix}`);
    const message = Buffer.concat([Buffer.from([0, body.length]), body]);
    this.subscriptions.push(message);
    this.sockets.forEach((socket) => socket.write(message));
  }

  deliver(frames) {
    this.messages.push(frames);
    this.waiting?.();
  }

  async receive() {
    if (!this.messages.length) {
      await new Promise((resolve, reject) => {
        this.waiting = resolve;
        const late = Object.assign(new Error('Operation was not possible or timed out'), { code: 'EAGAIN' });
        if (this.receiveTimeout >= 0) setTimeout(() => reject(late), this.receiveTimeout);
      });
    }
    return this.messages.shift();
  }

  close() {
    this.closed = true;
    this.sockets.forEach((socket) => socket.destroy());
  }
}

exports.Subscriber = Subscriber;
exports.context = {};
