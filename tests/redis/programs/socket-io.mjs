/** Three Socket.IO servers with a client each. For each line of input, one server must find and reach all three clients. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { createRequire } from 'node:module'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'

const load = createRequire(`${process.env.MODULES}/`)
const Redis = load('ioredis')

const urls = process.env.REDIS_URLS.split(',')
const isCluster = process.argv[2] === 'cluster'
const plainOptions = { maxRetriesPerRequest: null }
// The adapter adds up the subscribers of each node, and ioredis forgets a node that has restarted, on Redis Cluster too.
const clusterOptions = { slotsRefreshInterval: 5000 }
const servers = []
const connections = []
for (let index = 0; index < 3; index++) {
  const url = urls[index % urls.length]
  const pair = [0, 1].map(() =>
    (isCluster ? new Redis.Cluster([url], clusterOptions) : new Redis(url, plainOptions)).on('error', () => {}),
  )
  const http = createServer().listen(0, '127.0.0.1')
  servers.push(
    load('socket.io')(http, {
      adapter: load('@socket.io/redis-adapter').createAdapter(...pair, {
        key: isCluster ? 'clustered' : 'plain',
        requestsTimeout: 30_000,
      }),
    }),
  )
  connections.push(...pair)
  await once(http, 'listening')
  const client = load('socket.io-client').io(`http://127.0.0.1:${http.address().port}`)
  client.on('question', (answer) => answer(index))
  await once(client, 'connect')
}
for await (const number of createInterface(process.stdin)) {
  // After a restart, the reply comes once a connection has subscribed again.
  await Promise.all(connections.map((connection) => connection.ping()))
  // A cluster client subscribes on a connection of its own.
  while (
    isCluster &&
    (await servers[0]
      .of('/')
      .adapter.serverCount()
      .catch(() => 0)) !== 3
  )
    await sleep(100)
  const server = servers[number % 3]
  assert.equal((await server.fetchSockets()).length, 3)
  assert.deepEqual((await server.timeout(30_000).emitWithAck('question')).sort(), [0, 1, 2])
  console.log(`ran ${number}\nsent ${number}`)
}
