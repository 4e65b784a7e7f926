// Prints the keys under a prefix and then every change, using ZeroMQ and no Quoral library (docs/guides/subscribe.md).
// List port 2382 of every member. On a secured cluster, set QUORAL_CREDENTIALS.
//
//     npm install zeromq
//     node follow.mjs /config/ tcp://127.0.0.1:2382
import { readFileSync } from 'node:fs';
import { Subscriber } from 'zeromq';

const TIMEOUT_S = 10;

function subscribe(prefix, endpoints) {
  const subscriber = new Subscriber({ receiveTimeout: TIMEOUT_S * 1000 });
  if (process.env.QUORAL_CREDENTIALS) {
    const credentials = JSON.parse(readFileSync(process.env.QUORAL_CREDENTIALS));
    subscriber.curveServerKey = credentials.curve_server_key;
    subscriber.curvePublicKey = credentials.curve_public_key;
    subscriber.curveSecretKey = credentials.curve_secret_key;
  }
  subscriber.subscribe(`W${prefix.replaceAll('%', '%25').replaceAll('*', '%2A')}*`);
  endpoints.forEach((endpoint) => subscriber.connect(endpoint));
  return subscriber;
}

// Replace this with your own code.
function handle(kind, revision, changes) {
  if (kind === 'state') console.log('state'); // forget all keys
  for (let i = 0; i < changes.length; i += 3) console.log(changes.slice(i, i + 3).join(' ')); // put or delete, key, value
  if (revision && kind !== 'progress') console.log('revision', revision); // the keys equal the store's at this revision
}

// Handles each message that continues the previous one. Returns or throws EAGAIN if there is none for TIMEOUT_S.
async function follow(subscriber) {
  let [at, heard] = ['0', performance.now()];
  while (performance.now() < heard + TIMEOUT_S * 1000) {
    const frames = (await subscriber.receive()).map(String);
    if (frames.length === 2) { // a refusal
      console.error(frames[1]);
      continue;
    }
    const [, kind, revision, link, ...changes] = frames;
    const [low, high, next] = link.split(' ');
    if ((low <= at && at <= high) || (kind === 'state' && at === '0')) {
      handle(kind, revision, changes);
      [at, heard] = [next, performance.now()];
    }
  }
}

const [prefix, ...endpoints] = process.argv.slice(2);
if (endpoints.length === 0) {
  console.error('usage: follow.mjs PREFIX ENDPOINT...');
  process.exit(2);
}
while (true) {
  const subscriber = subscribe(prefix, endpoints);
  await follow(subscriber).catch((error) => {
    if (error.code !== 'EAGAIN') throw error;
  });
  subscriber.close();
  console.error('the keys may be out of date; subscribing again');
}
