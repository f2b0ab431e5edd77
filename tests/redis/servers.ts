/** The servers for the tests in this folder: OrbitKV, and a real Redis to compare it with. */

import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { hostRedis, type RedisLimits, type RedisServer } from '@orbitkv/redis'
import { realClock, realNetwork } from '@orbitkv/runtime'
import { hostStore } from '@orbitkv/shard'
import { type Durability, open, type Store } from 'orbitkv'
import { freePort } from '../support/ports.ts'
import { TestProcess } from '../support/process.ts'

export interface OurServer {
  readonly port: number
  readonly server: RedisServer
  readonly store: Store
  close(): Promise<void>
}

export interface OurOptions {
  readonly limits?: Partial<RedisLimits>
  readonly durability?: Durability
  /** Whether the store is on disk rather than in memory. */
  readonly onDisk?: boolean
}

/** Starts OrbitKV on a free port, as `orbit serve` would. Logged errors are collected in `errors` for the test to check. */
export async function startOurs(options: OurOptions = {}): Promise<OurServer & { readonly errors: unknown[] }> {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-redis-'))
  const { durability = 'none', onDisk = false, limits = {} } = options
  const store = await open(join(folder, 'data'), { backend: onDisk ? 'mmap' : 'memory', durability })
  const errors: unknown[] = []
  const host = hostStore(store, realClock, (error) => errors.push(error))
  const server = await hostRedis(host, {
    version: '0.0.0',
    network: realNetwork,
    clock: realClock,
    port: 0,
    limits,
    log: (level, message, error) => {
      if (level === 'error') errors.push(message, error)
    },
  })
  await server.listen()
  return {
    port: server.address.port,
    server,
    store,
    errors,
    async close() {
      await server.close()
      host.stop()
      await store.close()
      rmSync(folder, { recursive: true, force: true })
    },
  }
}

/** The reason to skip a test that needs real Redis tools, or false if they are available. */
export function missing(
  tool: 'redis-server' | 'redis-cli' | 'redis-benchmark' | 'prometheus' | 'promtool',
): string | false {
  try {
    execFileSync(tool, ['--version'], { stdio: 'ignore' })
    return false
  } catch {
    return `${tool} is not installed (Debian: apt-get install redis prometheus)`
  }
}

export interface RealRedis {
  readonly port: number
  readonly version: string
  close(): Promise<void>
}

/** Starts a Redis without persistence on a free port, with extra arguments. */
export async function startRealRedis(further: readonly string[] = [], program = 'redis-server'): Promise<RealRedis> {
  const port = await freePort()
  const folder = mkdtempSync(join(tmpdir(), 'orbit-real-redis-'))
  const args = ['--port', String(port), '--save', '', '--appendonly', 'no', '--dir', folder, '--bind', '127.0.0.1']
  const server = new TestProcess([program, ...args, ...further])
  const [, version] = await server.says(/(?:Redis|Valkey) version=([\d.]+).*Ready to accept connections/s)
  return {
    port,
    version,
    async close() {
      await server.kill()
      rmSync(folder, { recursive: true, force: true })
    },
  }
}
