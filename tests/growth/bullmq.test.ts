/**
 * The scripts of BullMQ on queues of growing size without a hash tag. One worker and two give the same replies, the work
 * and bytes grow no faster than the queue, and the messages between shards hardly grow at all.
 */

import assert from 'node:assert/strict'
import { createRequire } from 'node:module'
import { test } from 'node:test'
import { serialize } from 'node:v8'
import { Router } from '@orbitkv/routing'
import { FlowProducer, Queue, Worker } from 'bullmq'
import { Redis } from 'ioredis'
import { startPairedServers } from './paired-servers.ts'
import { assertLinear, type Costs, sizes, upTo } from './sizes.ts'
import { assertFlat, workOf } from './work.ts'

interface Scene {
  readonly redis: Redis
  readonly queue: Queue
  readonly worker: Worker
  readonly ids: string[]
}

const token = 'token'
const hourMs = 3_600_000
const scripts: Record<string, { content: string; keys: number }> = createRequire(import.meta.url)(
  'bullmq/dist/cjs/scripts',
)
const take = (worker: Worker) => worker.getNextJob(token, { block: false })

/** Stores jobs as BullMQ does, which is quicker than running them. They differ, so that no guessed reply suits them all. */
async function fill({ redis, queue, ids }: Scene, state: string): Promise<void> {
  const parentKey = queue.toKey('parent')
  const parent = JSON.stringify({ id: 'parent', queueKey: queue.qualifiedName })
  const job = { name: 'job', data: '{}', opts: '{}', timestamp: 1 }
  const fieldsOf = (at: number): object => [{}, { priority: 1 + (at % 5) }, { deid: at }, { parentKey, parent }][at % 4]
  const children = ids.filter((_, at) => at % 4 === 3).map((id) => queue.toKey(id))
  await Promise.all([
    ...ids.map((id, at) => redis.hset(queue.toKey(id), { ...job, ...fieldsOf(at) })),
    redis.hset(parentKey, job),
    redis.zadd(queue.toKey('waiting-children'), 1, 'parent'),
    redis.sadd(`${parentKey}:dependencies`, children),
    state === 'wait' || state === 'active'
      ? redis.rpush(queue.toKey(state), ...ids)
      : redis.zadd(queue.toKey(state), ...ids.flatMap((id, at) => [at + 1, id])),
  ])
}

/** Each scenario starts with all jobs in one state. */
const scenarios: Record<string, [state: string, run: (scene: Scene) => Promise<unknown>]> = {
  'clean finished jobs': ['completed', async ({ queue, ids }) => assert.deepEqual(await queue.clean(0, 0), ids)],
  'retry, list and clean waiting jobs': [
    'failed',
    async ({ queue, ids }) => {
      await queue.retryJobs({ count: ids.length })
      assert.equal((await queue.getJobs('wait')).length, ids.length)
      assert.equal((await queue.clean(0, 0, 'wait')).length, ids.length)
    },
  ],
  'promote due jobs, and drain': [
    'delayed',
    async ({ queue, worker }) => {
      assert.ok(await take(worker))
      await queue.drain(true)
      assert.equal(await queue.getJobCountByTypes('wait', 'delayed', 'prioritized'), 0)
    },
  ],
  'recover stalled jobs, and obliterate': [
    'active',
    async ({ redis, queue, worker, ids }) => {
      await worker.extendJobLocks(ids, ids, hourMs)
      await redis.sadd(queue.toKey('stalled'), ids)
      assert.equal((await worker.getBackend().moveStalledJobsToWait()).length, ids.length)
      await queue.obliterate({ count: ids.length })
    },
  ],
  'finish a job that removes all older ones': [
    'completed',
    async ({ queue, worker }) => {
      await queue.add('last', {}, { removeOnComplete: 1 })
      await (await take(worker)).moveToCompleted('done', token, false)
      assert.equal(await queue.getCompletedCount(), 1)
    },
  ],
  'remove a flow': [
    'prioritized',
    async ({ queue }) => {
      assert.equal(await queue.remove('parent'), 1)
    },
  ],
  'remove children and orphans': [
    'prioritized',
    async ({ redis, queue, ids }) => {
      await (await queue.getJob('parent'))!.removeUnprocessedChildren()
      await redis.del(queue.toKey('prioritized'))
      assert.equal(await queue.removeOrphanedJobs(10 * ids.length), (ids.length * 3) / 4)
    },
  ],
  'the calls for one job': [
    'failed',
    async ({ redis, queue, worker }) => {
      const job = await queue.add('one', {}, { delay: hourMs, attempts: 2, deduplication: { id: 'once' } })
      await job.changeDelay(2 * hourMs)
      await job.promote()
      await job.changePriority({ priority: 2 })
      await Promise.all([
        job.log('line'),
        job.updateData({ a: 1 }),
        job.updateProgress(5),
        job.removeDeduplicationKey(),
      ])
      await (await take(worker)).extendLock(token, hourMs)
      await job.moveToWait(token)
      for (const _ of upTo(2)) await (await take(worker)).moveToFailed(new Error('failed'), token)
      await queue.getBackend().isFinished(job.id!)
      await job.retry()
      await (await take(worker)).moveToWaitingChildren(token)
      await job.moveToDelayed(Date.now() + hourMs, token)
      assert.equal(await job.getState(), 'delayed')
      await queue.upsertJobScheduler('hourly', { every: hourMs })
      await take(worker)
      await queue.getJobScheduler('hourly')
      await queue.removeJobScheduler('hourly')
      const queueName = queue.name
      const children = [{ name: 'child', queueName, opts: { priority: 1 } }]
      const flow = await new FlowProducer({ connection: redis }).add({ name: 'root', queueName, children })
      await flow.job.getDependenciesCount()
      await queue.getDependencies(flow.job.id!, 'pending', 0, 9)
      await flow.children![0].job.removeChildDependency()
      await Promise.all([queue.getCountsPerPriority([1]), queue.getMetrics('failed'), queue.getRanges(['failed'])])
      await Promise.all([queue.getRateLimitTtl(), queue.isMaxed()])
      // BullMQ keeps these for older servers.
      for (const name of ['getState', 'isJobInList', 'releaseLock', 'saveStacktrace']) {
        const { content, keys } = scripts[name]
        await redis.eval(content, keys, ...upTo(keys).map((at) => queue.toKey(`other${at}`)), job.id!, token)
      }
    },
  ],
}

test('BullMQ', async (t) => {
  const used = new Set<string>()
  let sent = { messages: 0, bytes: 0 }
  const { call } = Router.prototype
  Router.prototype.call = function (shard, service, request, options) {
    sent = { messages: sent.messages + 1, bytes: sent.bytes + serialize(request).length }
    return call.call(this, shard, service, request, options) as Promise<never>
  }
  for (const [name, [state, run]] of Object.entries(scenarios)) {
    await t.test(name, async (t) => {
      // New servers, so that the upkeep after another scenario does not count as this one's work.
      const servers = await startPairedServers()
      const redis = new Redis({
        host: '127.0.0.1',
        port: servers.port,
        protocol: 2,
        maxRetriesPerRequest: null,
        retryStrategy: null,
      })
      t.after(() => {
        redis.disconnect()
        return servers.close()
      })
      const costs: Costs[] = []
      for (const size of sizes) {
        await redis.flushall()
        const queue = new Queue('mail', { connection: redis })
        const worker = new Worker('mail', null, { connection: redis, lockDuration: hourMs })
        await worker.waitUntilReady()
        const scene = { redis, queue, worker, ids: upTo(size).map((at) => `job${100_000 + at}`) }
        await fill(scene, state)
        sent = { messages: 0, bytes: 0 }
        costs.push({ work: await workOf(() => run(scene)), ...sent })
        await Promise.all([redis.dbsize(), redis.lrange(queue.toKey('wait'), 0, -1), queue.getJobCounts()])
        await worker.close(true)
        assert.deepEqual(servers.differences.splice(0), [])
      }
      for (const script of servers.scripts) used.add(script)
      assertLinear(t, costs)
      assertFlat('messages', costs[0].messages, costs.at(-1)!.messages)
    })
  }
  const unused = Object.keys(scripts).filter((name) => !used.has(Buffer.from(scripts[name].content).toString('latin1')))
  // The keys of a relay always have a hash tag.
  assert.deepEqual(
    unused.filter((name) => !name.startsWith('relay')),
    [],
  )
})
