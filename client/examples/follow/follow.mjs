// A Map that equals the store for a prefix, with nothing but ZeroMQ (docs/guides/subscribe.md). After `npm install zeromq`:
// node follow.mjs /config/ 127.0.0.1:2379
import { Subscriber } from 'zeromq';

const encode = (bytes) => Buffer.from(bytes).toString('base64');
const decode = (text) => Buffer.from(text ?? '', 'base64').toString();

// The revision of the store and all keys under the prefix, from the first member that answers.
async function read(prefix, members) {
  const end = Buffer.from(prefix);
  end[end.length - 1]++;
  const body = JSON.stringify({ key: encode(prefix), range_end: encode(end) });
  for (const member of members) {
    try {
      const signal = AbortSignal.timeout(3000);
      const response = await fetch(`http://${member}/v3/kv/range`, { method: 'POST', body, signal });
      if (!response.ok) throw new Error(response.statusText);
      const answer = await response.json();
      const keys = (answer.kvs ?? []).map((kv) => [decode(kv.key), decode(kv.value)]);
      return [BigInt(answer.header.revision), new Map(keys)];
    } catch (error) {
      console.error(member, error.cause?.code ?? error.message);
    }
  }
}

// Yields the revision and the map, now and after each change.
async function* follow(prefix, members) {
  // TCP keepalive detects a member that has vanished.
  const keepalive = { tcpKeepalive: 1, tcpKeepaliveIdle: 5, tcpKeepaliveInterval: 2, tcpKeepaliveCount: 3 };
  const changes = new Subscriber({ ...keepalive, receiveTimeout: 5000 });
  for (const member of members) {
    const { hostname, port } = new URL(`http://${member}`);
    changes.connect(`tcp://${hostname}:${Number(port) + 3}`);
  }
  changes.subscribe(`K${prefix.replaceAll('%', '%25').replaceAll('*', '%2A')}*`);
  let [at, map] = [0n, new Map()];
  for (;;) {
    const frames = await changes.receive().catch((error) => {
      if (error.code !== 'EAGAIN') throw error;
    });
    if (!frames) {
      console.error('no member says anything: this may be old');
      continue;
    }
    if (frames.length === 2) { // a notice: the server explains why it sends no changes
      console.error(String(frames[1]));
      continue;
    }
    const [, after, revision, ...changed] = frames.map(String);
    if (BigInt(after) > at) { // something before this message is missing
      const answer = await read(prefix, members);
      [at, map] = answer ?? [0n, map]; // 0: the next message triggers a retry
      if (answer) yield [at, map];
    } else if (BigInt(revision) > at) {
      at = BigInt(revision);
      for (let i = 0; i < changed.length; i += 3) {
        const [kind, key, value] = changed.slice(i);
        if (kind === 'put') map.set(key, value);
        else map.delete(key);
      }
      if (changed.length) yield [at, map];
    }
  }
}

const [prefix, ...members] = process.argv.slice(2);
if (!prefix || !members.length) throw new Error('usage: follow.mjs PREFIX MEMBER...');
for await (const [revision, map] of follow(prefix, members)) {
  console.log(String(revision), JSON.stringify(Object.fromEntries(map)));
}
