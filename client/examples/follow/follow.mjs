// Prints the keys under a prefix and then every change, using ZeroMQ and no Quoral library (docs/guides/subscribe.md).
// List port 2382 of every member. On a secured cluster, set QUORAL_CREDENTIALS.
//
//     npm install zeromq
//     node follow.mjs /config/ tcp://127.0.0.1:2382
import { readFileSync } from 'node:fs';
import { Subscriber, context } from 'zeromq';

const TIMEOUT_S = 10;

function subscribe(prefix, endpoints) {
  const subscriber = new Subscriber({
    receiveTimeout: TIMEOUT_S * 1000, tcpKeepalive: 1, tcpKeepaliveIdle: 3, tcpKeepaliveInterval: 3,
  });
  if (process.env.QUORAL_CREDENTIALS) {
    const credentials = JSON.parse(readFileSync(process.env.QUORAL_CREDENTIALS));
    subscriber.curveServerKey = credentials.curve_server_key;
    subscriber.curvePublicKey = credentials.curve_public_key;
    subscriber.curveSecretKey = credentials.curve_secret_key;
  }
  subscriber.subscribe(`W${prefix.replaceAll('%', '%25').replaceAll('*', '%2A')}*`);
  // Each member gets its own I/O thread, so that a hanging DNS lookup blocks no other.
  endpoints.forEach((endpoint, i) => {
    subscriber.affinity = 2 ** i;
    subscriber.connect(endpoint);
  });
  return subscriber;
}

// Replace this with your own code.
function handle(topic, kind, revision, changes) {
  if (kind === 'state') console.log('state', topic); // forget this subscription's keys
  for (let i = 0; i < changes.length; i += 3) console.log(changes.slice(i, i + 3).join(' ')); // put or delete, key, value
  if (revision && kind !== 'progress') console.log('revision', revision); // its keys equal the store's at this revision
}

// Handles each message that continues the previous one. Returns or throws EAGAIN if a subscription has none in time.
async function follow(subscriber) {
  const cursors = new Map(); // for each subscription
  while ([...cursors.values()].every(({ heard }) => performance.now() < heard + TIMEOUT_S * 1000)) {
    const [topic, kind, revision, link, ...changes] = (await subscriber.receive()).map(String);
    if (!cursors.has(topic)) cursors.set(topic, { at: '0', heard: performance.now() });
    if (!link) { // a refusal, which has two frames
      console.error(kind);
      continue;
    }
    const { at } = cursors.get(topic);
    const [low, high, next] = link.split(' ');
    if ((low <= at && at <= high) || (kind === 'state' && at === '0')) {
      handle(topic, kind, revision, changes);
      cursors.set(topic, { at: next, heard: performance.now() });
    }
  }
}

const [prefix, ...endpoints] = process.argv.slice(2);
if (endpoints.length === 0) {
  console.error('usage: follow.mjs PREFIX ENDPOINT...');
  process.exit(2);
}
context.ioThreads = endpoints.length;
while (true) {
  const subscriber = subscribe(prefix, endpoints);
  await follow(subscriber).catch((error) => {
    if (error.code !== 'EAGAIN') throw error;
  });
  subscriber.close();
  console.error('the keys may be out of date; subscribing again');
}
