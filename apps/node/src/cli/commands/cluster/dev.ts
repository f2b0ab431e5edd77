/**
 * `orbit cluster dev`: a coordinator and several nodes as child processes on loopback.
 *
 * A process that exits is restarted after a delay, so users can kill one to watch a failover. Children stop when their
 * IPC channel closes, so none outlives this process.
 */

import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { devNull } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { minute, second } from '@orbitkv/base'
import { ClusterClient, clusterStatus } from '@orbitkv/cluster'
import { nodeErrors } from '@orbitkv/cluster/directory'
import { clientOptions } from '../../../server/cluster/connect.ts'
import { table } from '../../../text.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { devCoordinatorPort } from './command.ts'

const restartMs = 10 * second
const formingMsMax = 2 * minute
/** The port of each listener, as an offset from the node's Redis port. */
const portOffsets = { http: 100, peer: 200, metrics: 300, etcd: 400, redisWorker: 500, orders: 600 }

/** The part of `orbit serve --json` that is used here. */
export type Started = { readonly pid: number } & Readonly<
  Record<'redis' | 'http' | 'etcd', { url: string; port: number }>
>

/** Runs the cluster until the command is interrupted. `onServing` is called once the cluster is serving. */
export async function dev(context: Context, onServing = announce): Promise<number> {
  const { args, config, interrupts } = context
  const size = args.number('nodes') ?? 3
  const firstPort = args.number('port') ?? devCoordinatorPort + 1
  const port = (offset: number): number => (firstPort === 0 ? 0 : firstPort + offset)
  const workers = config.get('server.workers')
  const coordinator = new Child(context, 'coordinator')
  const nodes = Array.from({ length: size }, (_, index) => new Child(context, `node-${index + 1}`))
  try {
    const { etcd } = await coordinator.start({
      ETCD_PORT: port(-1),
      REDIS_PORT: 0,
      HTTP_PORT: -1,
      MONITORING_ENABLED: false,
    })
    const starting = nodes.map((node, index) =>
      node.start({
        CLUSTER_COORDINATOR: etcd.url,
        CLUSTER_SIZE: size,
        NODE_ID: node.name,
        REDIS_PORT: port(index),
        HTTP_PORT: port(portOffsets.http + index),
        SERVER_WORKERS: workers,
        SERVER_WORKER_PORT: port(portOffsets.redisWorker + index * workers),
        CLUSTER_PORT: port(portOffsets.peer + index * workers),
        MONITORING_METRICS_ENDPOINT: `127.0.0.1:${port(portOffsets.metrics + index)}`,
        ETCD_PORT: config.get('etcd.port') < 0 ? -1 : port(portOffsets.etcd + index),
        // Several nodes cannot share the configured port.
        ...(size > 1 &&
          config.get('orders.file') !== '' &&
          config.get('orders.port') > 0 && { ORDERS_PORT: port(portOffsets.orders + index) }),
      }),
    )
    const started = await Promise.all(starting)
    await untilServing(context, etcd.url)
    if (!interrupts.signal.aborted) await onServing(context, etcd, started)
    if (!interrupts.signal.aborted) await once(interrupts.signal, 'abort')
    return exitCodes.ok.code
  } finally {
    await Promise.all(nodes.map((node) => node.stop()))
    await coordinator.stop()
  }
}

async function untilServing({ config, clock, interrupts }: Context, endpoint: string): Promise<void> {
  const client = new ClusterClient(await clientOptions(config, clock, endpoint))
  const deadlineMs = clock.monotonic() + formingMsMax
  try {
    while (!interrupts.signal.aborted) {
      const { health } = await clusterStatus(client)
      if (health !== 'forming' && health !== 'unavailable') return
      if (clock.monotonic() > deadlineMs)
        throw nodeErrors.start_failed({ name: 'the cluster', reason: `it is still ${health}` })
      await clock.sleep(100)
    }
  } finally {
    await client.close()
  }
}

function announce({ output, json }: Context, etcd: Started['etcd'], started: readonly Started[]): Promise<void> {
  const nodes = started.map(({ pid, redis, http }, index) => ({
    id: `node-${index + 1}`,
    pid,
    redis: redis.url,
    http: http?.url,
  }))
  if (json) return output.json({ coordinator: etcd.url, nodes })
  return output.lines([
    `${output.styles.bold('OrbitKV development cluster')}, coordinator at ${etcd.url}`,
    '',
    ...table([
      ['NODE', 'PID', 'REDIS', 'HTTP'],
      ...nodes.map(({ id, pid, redis, http = '-' }) => [id, String(pid), redis, http]),
    ]),
    '',
    ...table([
      ['write', `redis-cli -c -p ${started[0].redis.port} set greeting hello`],
      ['inspect', `npx orbit cluster status${etcd.port === devCoordinatorPort ? '' : ` --coordinator ${etcd.url}`}`],
      ['fail over', `kill -9 ${nodes[0].pid}`],
    ]),
    '',
    'Ctrl-C stops it.',
  ])
}

class Child {
  readonly name: string
  readonly #context: Context
  #process: ChildProcess | undefined
  #exited: Promise<unknown> = Promise.resolve()
  #isStopping = false

  constructor(context: Context, name: string) {
    this.name = name
    this.#context = context
  }

  /**
   * Starts `orbit serve` and waits until it listens. Each setting becomes an environment variable prefixed with ORBIT_.
   */
  async start(settings: Readonly<Record<string, string | number | boolean>>): Promise<Started> {
    const { config, env, clock } = this.#context
    const { value, origin } = config.effective('persistence.mmap.data_dir')
    const data = join(origin.kind === 'default' ? 'data-cluster' : String(value), this.name)
    // The passwords, backup target and services in the user's file and environment are meant for the nodes.
    const isCoordinator = this.name === 'coordinator'
    const file = isCoordinator ? devNull : config.file
    const inherited = Object.entries(env).filter(([name]) => !isCoordinator || !/^ORBIT_(?!NATIVE$|DEBUG$)/.test(name))
    const args = ['serve', '--json', '--log-format', 'json', '--data', data, ...(file ? ['--config', file] : [])]
    const variables = Object.entries(settings).map(([name, setting]) => [`ORBIT_${name}`, String(setting)])
    // Detached, so that Ctrl-C reaches only this process, which stops the coordinator last.
    const child = fork(process.argv[1], args, {
      env: Object.fromEntries([...inherited, ...variables]),
      silent: true,
      detached: true,
      windowsHide: true,
    })
    this.#process = child
    this.#exited = once(child, 'close')
    createInterface(child.stderr!).on('line', (line) => this.#relay(line))
    const [line] = (await Promise.race([once(createInterface(child.stdout!), 'line'), this.#exited])) as unknown[]
    if (typeof line !== 'string')
      throw nodeErrors.start_failed({ name: this.name, reason: `it exited with code ${line}` })
    this.#exited
      .then(async () => {
        this.#note(`exited; restarting in ${restartMs / second} s`)
        await clock.sleep(restartMs)
        if (!this.#isStopping) this.#note(`restarted with pid ${(await this.start(settings)).pid}`)
      })
      .catch((error: Error) => this.#note(error.message))
    return JSON.parse(line)
  }

  async stop(): Promise<void> {
    this.#isStopping = true
    // On Windows a signal would end the child at once. A message from its parent counts as one (interrupts.ts).
    if (process.platform === 'win32') this.#process?.send({ signal: 'SIGTERM' }, () => {})
    else this.#process?.kill('SIGTERM')
    await this.#exited
  }

  /** Forwards a child's warnings and errors. */
  #relay(line: string): void {
    try {
      const { level, message, error } = JSON.parse(line)
      if (level !== 'info') this.#note([message, error?.message ?? error].filter(Boolean).join(': '))
    } catch {
      this.#note(line)
    }
  }

  #note(text: string): void {
    if (!this.#isStopping) this.#context.notes.line(`${this.name}: ${text}`)
  }
}
