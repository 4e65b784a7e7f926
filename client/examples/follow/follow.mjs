// Keeps an up-to-date copy of all keys under a prefix, using ZeroMQ and no Quoral library (docs/guides/subscribe.md).
// For a cluster, list the client address of every member.
//
//     npm install zeromq
//     node follow.mjs /config/ 127.0.0.1:2379
import { Subscriber } from 'zeromq';

const PUBLISH_PORT_OFFSET = 3;

// The API encodes keys and values in base64, and omits empty fields.
const encode = (bytes) => Buffer.from(bytes).toString('base64');
const decode = (text) => Buffer.from(text ?? '', 'base64').toString();

// Returns the current revision and all keys under the prefix, or null if no member responds.
async function readAll(prefix, members) {
  const rangeEnd = Buffer.from(prefix);
  rangeEnd[rangeEnd.length - 1]++;
  const body = JSON.stringify({ key: encode(prefix), range_end: encode(rangeEnd) });
  for (const member of members) {
    try {
      const signal = AbortSignal.timeout(3000);
      const response = await fetch(`http://${member}/v3/kv/range`, { method: 'POST', body, signal });
      if (!response.ok) {
        throw new Error(response.statusText);
      }
      const result = await response.json();
      const entries = (result.kvs ?? []).map((kv) => [decode(kv.key), decode(kv.value)]);
      return { revision: BigInt(result.header.revision), keys: new Map(entries) };
    } catch (error) {
      console.error(`cannot read the keys from ${member}: ${error.cause?.code ?? error.message}`);
    }
  }
  return null;
}

// Returns a SUB socket that is connected to all members. ZeroMQ reconnects automatically.
function subscribe(prefix, members) {
  // TCP keepalive detects a host that fails without closing the connection.
  const keepalive = { tcpKeepalive: 1, tcpKeepaliveIdle: 5, tcpKeepaliveInterval: 2, tcpKeepaliveCount: 3 };
  const changes = new Subscriber({ ...keepalive, receiveTimeout: 5000 });
  for (const member of members) {
    const { hostname, port } = new URL(`http://${member}`);
    changes.connect(`tcp://${hostname}:${Number(port) + PUBLISH_PORT_OFFSET}`);
  }
  changes.subscribe(`K${prefix.replaceAll('%', '%25').replaceAll('*', '%2A')}*`);
  return changes;
}

// Returns the frames of the next message as strings.
async function receive(changes) {
  while (true) {
    try {
      const frames = await changes.receive();
      return frames.map(String);
    } catch (error) {
      if (error.code !== 'EAGAIN') {
        throw error;
      }
      console.error('no message from any member for 5 s; the keys may be out of date');
    }
  }
}

// Yields the revision and the keys, once at the start and again after each change.
async function* follow(prefix, members) {
  const changes = subscribe(prefix, members);
  let keys = new Map();
  let localRevision = 0n;
  while (true) {
    const frames = await receive(changes);
    if (frames.length === 2) { // a notice: the member explains why it sends no changes
      console.error(frames[1]);
      continue;
    }
    const [, after, revision, ...events] = frames;
    if (BigInt(after) > localRevision) { // a gap: earlier changes were missed
      localRevision = 0n; // if no member responds, the next message triggers a retry
      const result = await readAll(prefix, members);
      if (result) {
        localRevision = result.revision;
        keys = result.keys;
        yield [localRevision, keys];
      }
    } else if (BigInt(revision) > localRevision) { // otherwise it is a duplicate, such as from another member
      localRevision = BigInt(revision);
      for (let i = 0; i < events.length; i += 3) {
        const [kind, key, value] = events.slice(i, i + 3);
        if (kind === 'put') {
          keys.set(key, value);
        } else {
          keys.delete(key);
        }
      }
      if (events.length > 0) {
        yield [localRevision, keys];
      }
    }
  }
}

const [prefix, ...members] = process.argv.slice(2);
if (!prefix || members.length === 0) {
  console.error('usage: follow.mjs PREFIX HOST:PORT...');
  process.exit(2);
}
for await (const [revision, keys] of follow(prefix, members)) {
  console.log(String(revision), JSON.stringify(Object.fromEntries(keys)));
}
