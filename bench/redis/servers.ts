/** Starts the two servers under comparison, each on one core with a free port and its own data folder. */

import { type ChildProcess, type StdioOptions, spawn } from 'node:child_process'
import net from 'node:net'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { makeAuthority } from '@orbitkv/runtime/certificates'
import { RawClient } from '../../tests/redis/resp.ts'
import { sourceFlags } from '../../tools/toolchain.mjs'
import type { MemoryGroup } from '../harness/memory-group.ts'

export type ServerName = 'orbit' | 'redis'

export interface RunningServer {
  readonly name: ServerName
  /** The server process. Its launchers exec it, so all of its CPU time is the server's. */
  readonly pid: number
  readonly port: number
  /** It is 0 unless metrics were requested. */
  readonly metricsPort: number
  readonly folder: string
  /** Set if TLS was requested. */
  readonly tls: TlsPort | undefined
  readonly settings: string
  readonly isRunning: boolean
  /**
   * The longest event loop stall since the last call. Measured only for OrbitKV with synced writes, which may block on the
   * disk.
   */
  longestStallMs(): Promise<number | undefined>
  stop(): Promise<void>
}

export interface TlsPort {
  readonly port: number
  /** The certificate of the CA that signed the server's certificate. */
  readonly authorityFile: string
}

const launcher = fileURLToPath(new URL('../../apps/node/bin/orbit.js', import.meta.url))
const stallProbe = new URL('stall-probe.ts', import.meta.url).href
/** A store of 100 million keys may take minutes to open and to close. */
const startDeadlineMs = 300_000
const stopDeadlineMs = 300_000
/** How much of the end of a server's stderr is kept. */
const stderrCharsMax = 4096

export interface ServerOptions {
  readonly folder: string
  /** Sync every write before replying. Otherwise Redis writes nothing, and OrbitKV writes without syncing. */
  readonly durable: boolean
  /** Redis writes an unsynced append-only file, so that acknowledged writes survive a process crash, as in OrbitKV. */
  readonly redisLogs?: boolean
  /** The program to run as `redis`. Default: redis-server. */
  readonly peer?: string
  /** Whether to also listen for TLS on a separate port. */
  readonly tls?: boolean
  /** Whether OrbitKV serves its metrics on a known port. */
  readonly hasMetrics?: boolean
  /** The core to pin the server to. Default: unpinned. */
  readonly core?: number
  readonly group?: MemoryGroup
  /** Whether `longestStallMs` is measured, which takes a frequent timer. Default: as `durable`. */
  readonly isProbed?: boolean
  /** Environment variables that configure OrbitKV. */
  readonly variables?: Readonly<Record<string, string>>
}

export async function startServer(name: ServerName, options: ServerOptions): Promise<RunningServer> {
  const { folder, core, group } = options
  const port = await freePort()
  const tls = options.tls === true ? await tlsIn(folder) : undefined
  const metricsPort = options.hasMetrics === true ? await freePort() : 0
  const { command, settings } = (name === 'orbit' ? orbit : redis)(port, options, tls, metricsPort)
  const isProbed = name === 'orbit' && (options.isProbed ?? options.durable)
  const stdio: StdioOptions = ['ignore', 'ignore', 'pipe', ...(isProbed ? ['ipc' as const] : [])]
  const env = { ...process.env, ...options.variables }
  const pinned = core === undefined ? command : ['taskset', '-c', String(core), ...command]
  const [program, ...args] = group?.enter(pinned) ?? pinned
  const child = spawn(program, args, { stdio, env })
  // Kill the server if the benchmark is interrupted. Prepended, so that this runs before its folder is removed.
  const end = (): boolean => child.kill('SIGKILL')
  process.prependOnceListener('exit', end)
  child.once('exit', () => process.off('exit', end))
  let stderrTail = ''
  child.stderr?.on('data', (bytes: Buffer) => {
    stderrTail = (stderrTail + bytes.toString()).slice(-stderrCharsMax)
  })
  try {
    await untilAnswers(port, metricsPort, child)
  } catch (error) {
    child.kill('SIGKILL')
    throw new Error(`cannot start ${name}: ${stderrTail.trim()}`, { cause: error })
  }
  return {
    name,
    pid: child.pid as number,
    port,
    metricsPort,
    folder,
    tls,
    settings,
    get isRunning() {
      return child.exitCode === null && child.signalCode === null
    },
    longestStallMs: async () => (isProbed ? askProbe(child) : undefined),
    stop: () => stop(child, `${name}: ${stderrTail.trim()}`),
  }
}

interface ServerCommand {
  readonly command: readonly string[]
  /** The flags to show in the report. */
  readonly settings: string
}

interface TlsFiles extends TlsPort {
  readonly certificateFile: string
  readonly keyFile: string
}

async function tlsIn(folder: string): Promise<TlsFiles> {
  const authority = makeAuthority(folder, 'bench')
  const { certificateFile, keyFile } = authority.issue('localhost')
  return { port: await freePort(), authorityFile: authority.certificateFile, certificateFile, keyFile }
}

function orbit(
  port: number,
  { folder, durable, isProbed = durable }: ServerOptions,
  tls: TlsFiles | undefined,
  metricsPort: number,
): ServerCommand {
  const durability = ['--durability', durable ? 'always' : 'none']
  const location = ['--data', join(folder, 'data'), '--redis-port', String(port), '--metrics-port', String(metricsPort)]
  const node = [process.execPath, ...sourceFlags, ...(isProbed ? ['--import', stallProbe] : [])]
  const secured = tls === undefined ? [] : flagsOf({ port: tls.port, cert: tls.certificateFile, key: tls.keyFile })
  return {
    command: [...node, launcher, 'serve', ...location, ...durability, ...secured],
    settings: durability.join(' '),
  }
}

/** Redis rewrites its append-only file with default settings, just as OrbitKV compacts with its defaults. */
function redis(port: number, options: ServerOptions, tls: TlsFiles | undefined): ServerCommand {
  const { folder, durable, redisLogs, peer = 'redis-server' } = options
  const appending = ['--appendonly', 'yes', '--appendfsync', durable ? 'always' : 'no']
  const persistence = durable || redisLogs === true ? appending : ['--appendonly', 'no']
  const location = ['--port', String(port), '--bind', '127.0.0.1', '--dir', folder, '--loglevel', 'warning']
  const files = (of: TlsFiles) => ({
    'cert-file': of.certificateFile,
    'key-file': of.keyFile,
    'ca-cert-file': of.authorityFile,
  })
  const secured = tls === undefined ? [] : flagsOf({ port: tls.port, ...files(tls) })
  return {
    command: [peer, ...location, '--save', '', ...persistence, ...secured],
    settings: ['--save ""', ...persistence].join(' '),
  }
}

/** The TLS flags, which both servers name alike. Clients present no certificate. */
function flagsOf(settings: Readonly<Record<string, string | number>>): string[] {
  return Object.entries({ ...settings, 'auth-clients': 'no' }).flatMap(([name, value]) => [
    `--tls-${name}`,
    String(value),
  ])
}

function askProbe(child: ChildProcess): Promise<number> {
  return new Promise((resolve, reject) => {
    const ended = (): void => reject(new Error('the server exited'))
    child.once('exit', ended)
    child.once('message', (longestMs) => {
      child.off('exit', ended)
      resolve(longestMs as number)
    })
    child.send('longest stall')
  })
}

async function untilAnswers(port: number, metricsPort: number, child: ChildProcess): Promise<void> {
  const endMs = performance.now() + startDeadlineMs
  let failure: unknown
  child.once('error', (error) => {
    failure = error
  })
  for (;;) {
    try {
      const client = await RawClient.connect(port)
      await client.ok('PING')
      client.close()
      // The metrics listener opens after the others.
      if (metricsPort !== 0) await (await fetch(`http://127.0.0.1:${metricsPort}/livez`)).text()
      return
    } catch (error) {
      failure ??= child.exitCode === null ? undefined : new Error(`the server exited with code ${child.exitCode}`)
      if (failure !== undefined || performance.now() > endMs) {
        throw new Error(`no reply from the server on port ${port}`, { cause: failure ?? error })
      }
      await new Promise((resolve) => setTimeout(resolve, 20))
    }
  }
}

async function stop(child: ChildProcess, details: string): Promise<void> {
  if (child.exitCode !== null || child.signalCode !== null) throw new Error(`a server exited unexpectedly, ${details}`)
  const gone = new Promise((resolve) => child.once('exit', resolve))
  child.kill('SIGTERM')
  const timer = setTimeout(() => child.kill('SIGKILL'), stopDeadlineMs)
  await gone
  clearTimeout(timer)
}

function freePort(): Promise<number> {
  return new Promise((resolve, reject) => {
    const server = net.createServer()
    server.on('error', reject)
    server.listen(0, '127.0.0.1', () => {
      const { port } = server.address() as net.AddressInfo
      server.close(() => resolve(port))
    })
  })
}
