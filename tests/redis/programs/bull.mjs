/** A Bull queue and its worker. It queues a job for each line of its input, and delays every third. */

import { createRequire } from 'node:module'
import { createInterface } from 'node:readline'

const load = createRequire(`${process.env.MODULES}/`)
const Queue = load('bull')
const { Cluster } = load('ioredis')

const redis = { maxRetriesPerRequest: null }
const createClient = () => new Cluster([process.env.REDIS_URL], { redisOptions: redis, enableReadyCheck: false })
const queue =
  process.argv[2] === 'cluster'
    ? new Queue('clustered', { prefix: '{bull}', createClient })
    : new Queue('work', process.env.REDIS_URL, { redis })
queue.on('error', (error) => console.error(String(error)))
queue.process(2, async ({ data }) => console.log(`ran ${data.number}`))
for await (const number of createInterface(process.stdin)) {
  const job = await queue.add({ number }, { delay: number % 3 === 0 ? 50 : 0 })
  await job.finished()
  console.log(`sent ${number}`)
}
