/**
 * `npm run test:programs [-- redis workers cluster]`: RQ, Celery, Sidekiq, Bull and Socket.IO, unchanged, through a restart
 * of every server with the default settings. The last two also run on a cluster client.
 * No process may exit, and every job must run once. Redis itself is the control.
 *
 * These libraries can lose a job that they hold when their own connection ends, on Redis too. A program's workers therefore
 * wait for jobs while its own server restarts, and are busy while the others do.
 */

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { TestCluster } from '../../cluster/harness.ts'
import { root, temporaryFolder } from '../../support/files.ts'
import { freePort } from '../../support/ports.ts'
import { Daemon, nodeFlags, TestProcess } from '../../support/process.ts'
import { install } from './install.ts'

interface Deployment {
  readonly servers: readonly { readonly daemon: Daemon; readonly port: number }[]
  readonly untilHealthy?: () => Promise<unknown>
}

const jobsBetweenRestarts = 6
const jobPauseMs = 100
/** Without these, a worker of Celery 5.2 can stop taking jobs after it reconnects, on Redis too. */
const celeryFlags = ['--without-mingle', '--without-gossip', '--without-heartbeat']
const { ruby, sidekiq, env: installed } = install()

/** The command lines of each program: its producer, and then its workers. */
const commandLines: Readonly<Record<string, readonly (readonly string[])[]>> = {
  RQ: [
    ['debian-python3', 'jobs.py', 'rq'],
    ['debian-python3', '-c', 'import jobs, rq.cli; rq.cli.main()', 'worker', 'urgent', 'default'],
  ],
  Celery: [
    ['debian-python3', 'jobs.py', 'celery'],
    ['debian-python3', '-m', 'celery', '--app=jobs', 'worker', '--concurrency=2', ...celeryFlags],
  ],
  Sidekiq: [
    [ruby, 'jobs.rb'],
    [ruby, sidekiq, '-r', './jobs.rb', '-c', '5', '-q', 'critical', '-q', 'default', '-q', 'low'],
  ],
  Bull: [[process.execPath, 'bull.mjs']],
  'Socket.IO': [[process.execPath, 'socket-io.mjs']],
  'Bull on a cluster client': [[process.execPath, 'bull.mjs', 'cluster']],
  'Socket.IO on a cluster client': [[process.execPath, 'socket-io.mjs', 'cluster']],
}

const deployments: Readonly<Record<string, (context: TestContext) => Promise<Deployment>>> = {
  redis: (context) =>
    oneServer(context, /Ready to accept/, (data, port) => [
      'redis-server',
      '--bind',
      '127.0.0.1',
      '--port',
      port,
      '--dir',
      data,
      '--appendonly',
      'yes',
    ]),
  workers: (context) =>
    oneServer(context, /"pid":/, (data, port) => [
      process.execPath,
      ...nodeFlags,
      join(root, 'apps/node/src/main.ts'),
      'serve',
      '--json',
      '--workers=2',
      '--metrics-port=0',
      `--data=${data}`,
      `--redis-port=${port}`,
    ]),
  async cluster(context) {
    const cluster = await new TestCluster(context).start()
    return {
      servers: cluster.nodes.map((daemon) => ({ daemon, port: daemon.ports.redis })),
      untilHealthy: () => cluster.untilHealthy(),
    }
  },
}

async function oneServer(
  context: TestContext,
  ready: RegExp,
  commandOf: (data: string, port: string) => string[],
): Promise<Deployment> {
  const data = temporaryFolder(context).path
  const port = await freePort(3)
  const daemon = new Daemon(commandOf(data, String(port)), { data, ready })
  context.after(() => daemon.kill())
  await daemon.start()
  return { servers: [{ daemon, port }] }
}

class Program {
  readonly name: string
  readonly ports: readonly number[]
  jobCount = 0
  readonly #processes: readonly TestProcess[]

  constructor(name: string, ports: readonly number[]) {
    const urls = ports.map((port) => `redis://127.0.0.1:${port}/0`)
    const env = {
      ...installed,
      REDIS_URL: urls[0],
      RQ_REDIS_URL: urls[0],
      REDIS_URLS: urls.join(),
    }
    this.name = name
    this.ports = ports
    this.#processes = commandLines[name].map(
      (line) => new TestProcess(line, { folder: import.meta.dirname, env, input: null }),
    )
  }

  async runUntil(isDone: (jobs: number) => boolean): Promise<void> {
    const [producer, worker = producer] = this.#processes
    for (let jobs = 0; !isDone(jobs); jobs++) {
      const job = this.jobCount++
      producer.child.stdin!.write(`${job}\n`)
      await Promise.all([worker.says(new RegExp(`ran ${job}\n`)), producer.says(new RegExp(`sent ${job}\n`))])
      await sleep(jobPauseMs)
    }
  }

  check(): void {
    for (const { child, output } of this.#processes) {
      assert.equal(child.exitCode ?? child.signalCode, null, `${this.name} has exited: ${output}`)
      assert.doesNotMatch(
        output,
        /CROSSSLOT|CLUSTERDOWN|UNBLOCKED|UNCERTAIN|TRYAGAIN|ReplyError|ResponseError|CommandError/,
      )
    }
    const expected = Array.from({ length: this.jobCount }, (_, job) => `ran ${job}`)
    const { stdout, output } = this.#processes.at(-1)!
    assert.deepEqual(stdout.match(/ran -?\d+/g), expected, `${this.name} has lost or repeated a job: ${output}`)
  }

  /** A worker that is killed at once would leave its own children behind. */
  async stop(): Promise<void> {
    await Promise.race([
      Promise.all(this.#processes.map((one) => one.kill('SIGTERM'))),
      sleep(10_000, 0, { ref: false }),
    ])
    for (const { child } of this.#processes) child.kill('SIGKILL')
  }
}

for (const name of process.argv.length > 2 ? process.argv.slice(2) : Object.keys(deployments)) {
  assert.ok(name in deployments, `choose among ${Object.keys(deployments).join(', ')}`)
  test(`the programs outlast a restart of each server: ${name}`, async (context) => {
    const { servers, untilHealthy } = await deployments[name](context)
    const ports = servers.map(({ port }) => port)
    // A single Redis refuses a cluster client.
    const names = Object.keys(commandLines).filter((its) => name !== 'redis' || !its.includes('cluster client'))
    const programs: Program[] = []
    const runSome = () =>
      Promise.all(programs.map((program) => program.runUntil((jobs) => jobs === jobsBetweenRestarts)))
    try {
      // On a small machine, programs that start together keep the nodes from answering each other in time.
      for (const [i, its] of names.entries()) {
        programs.push(new Program(its, /Socket|cluster/.test(its) ? ports : [ports[i % ports.length]]))
        await programs[i].runUntil((jobs) => jobs === 1)
      }
      await runSome()
      for (const { daemon, port } of servers) {
        console.log(`restarting port ${port} after ${programs.map(({ jobCount }) => jobCount)} jobs`)
        let isBack = false
        const restart = async (): Promise<void> => {
          assert.equal(await daemon.kill('SIGTERM'), 0, daemon.output)
          await daemon.start()
          await untilHealthy?.()
          isBack = true
        }
        const busy = programs.filter((program) => !program.ports.includes(port))
        await Promise.all([restart(), ...busy.map((program) => program.runUntil(() => isBack))])
        await runSome()
      }
      for (const program of programs) program.check()
      context.diagnostic(programs.map((program) => `${program.name}: ${program.jobCount} jobs`).join(', '))
    } catch (error) {
      for (const { daemon, port } of servers) console.log(`the log of port ${port}:\n${daemon.output}`)
      throw error
    } finally {
      await Promise.all(programs.map((program) => program.stop()))
    }
  })
}
