// A js-libp2p client of chinwag's Kademlia gateway. It reads blobs that a member has put, and checks that its own put is
// refused. It isn't a member, and uses only the protocol's name and the format of keys.
//
//     node client.mjs ADDRESS BLOB...
//
// ADDRESS is the gateway's multiaddr with its peer id. The members' blobs are given as text and requested by hash.
// Prints one line per successful step, and exits with 1 at the first failure.
import { noise } from '@chainsafe/libp2p-noise'
import { yamux } from '@chainsafe/libp2p-yamux'
import { identify } from '@libp2p/identify'
import { kadDHT, passthroughMapper } from '@libp2p/kad-dht'
import { ping } from '@libp2p/ping'
import { tcp } from '@libp2p/tcp'
import { multiaddr } from '@multiformats/multiaddr'
import { blake3 } from '@noble/hashes/blake3.js'
import { createLibp2p } from 'libp2p'
import assert from 'node:assert/strict'

const PROTOCOL = '/chinwag/kad/1.0.0'
// The timeout of each step.
const TIMEOUT_MS = 20_000

const [address, ...others] = process.argv.slice(2)
const text = (bytes) => new TextDecoder().decode(bytes)
const bytes = (text) => new TextEncoder().encode(text)
const hash = (value) => Buffer.from(blake3(value)).toString('hex')
const key = (value) => bytes(`/chinwag/blob/${hash(value)}`)
const same = (found, value) => found != null && Buffer.compare(found, value) === 0
const soon = () => ({ signal: AbortSignal.timeout(TIMEOUT_MS) })

// A blob is valid if its hash matches its key, so two valid ones are equal.
async function validate (key, value) {
  if (text(key) !== `/chinwag/blob/${hash(value)}`) {
    throw new Error('the blob has another hash than its key says')
  }
}

async function start () {
  const node = await createLibp2p({
    transports: [tcp()],
    connectionEncrypters: [noise()],
    streamMuxers: [yamux()],
    services: {
      identify: identify(),
      ping: ping(),
      dht: kadDHT({
        protocol: PROTOCOL,
        clientMode: true,
        peerInfoMapper: passthroughMapper,
        validators: { chinwag: validate },
        selectors: { chinwag: () => 0 }
      })
    }
  })
  const connection = await node.dial(multiaddr(address), soon())
  // Identify reports that the gateway supports our Kademlia protocol, which adds it to the routing table.
  const deadline = Date.now() + TIMEOUT_MS
  while (node.services.dht.routingTable.size === 0) {
    assert(Date.now() < deadline, 'the gateway does not come into the routing table')
    await new Promise((resolve) => setTimeout(resolve, 20))
  }
  return { node, gateway: connection.remotePeer }
}

// Returns the number of peers that acknowledged the put.
async function put (node, key, value) {
  let taken = 0
  for await (const event of node.services.dht.put(key, value, soon())) {
    if (event.name === 'PEER_RESPONSE' && event.messageName === 'PUT_VALUE') taken += 1
  }
  return taken
}

// A put leaves a local copy, so gets use a second node.
async function get (node, key) {
  for await (const event of node.services.dht.get(key, soon())) {
    if (event.name === 'VALUE') return event.value
  }
  return undefined
}

const writer = await start()
const reader = await start()
console.log(`connected to ${writer.gateway}, ping ${await writer.node.services.ping.ping(writer.gateway, soon())} ms`)

const own = bytes(`from js at ${Date.now()}`)
assert.equal(await put(writer.node, key(own), own), 0, 'the gateway refuses a put')
assert.equal(await get(reader.node, key(own)), undefined, 'a refused blob is not served')
console.log('the put was refused')

for (const other of others) {
  assert(same(await get(reader.node, key(bytes(other))), bytes(other)), "a member's blob is served")
  console.log(`got a member's blob: ${other}`)
}

await Promise.all([writer.node.stop(), reader.node.stop()])
console.log('js-libp2p: all checks passed')
// Don't wait for the remaining timers.
process.exit(0)
