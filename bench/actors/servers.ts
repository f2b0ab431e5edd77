/** A durable counter behind HTTP on OrbitKV, workerd and RivetKit. All listen on loopback, with telemetry off. */

import { type ChildProcess, execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { copyFileSync, existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import type { Readable } from 'node:stream'
import { freePort } from '../../tests/support/ports.ts'
import { npmCommand, root, sourceFlags } from '../../tools/toolchain.mjs'

export type Cleanups = (() => unknown)[]
/** Resolves to the URL of `add` for each actor. */
type StartServer = (folder: string, actors: number, cleanups: Cleanups) => Promise<string[]>

const peersFolder = join(import.meta.dirname, 'peers')

export const servers: Readonly<Record<string, StartServer>> = {
  async orbitkv(folder, actors, cleanups) {
    const ports = ['--http-port=0', '--redis-port=0', '--metrics-port=0']
    const args = ['serve', '--json', '--data', folder, '--actors', join(import.meta.dirname, 'counter.ts'), ...ports]
    const child = start(process.execPath, [...sourceFlags, join(root, 'apps/node/bin/orbit.js'), ...args], {}, cleanups)
    const { http } = await firstDocument<{ http: { url: string } }>(child.stdout as Readable)
    return Array.from({ length: actors }, (_, id) => `${http.url}/v1/actors/counter/${id}/add`)
  },

  async workerd(folder, actors, cleanups) {
    mkdirSync(join(folder, 'objects'))
    copyFileSync(join(peersFolder, 'workerd.mjs'), join(folder, 'counter.mjs'))
    writeFileSync(join(folder, 'config.capnp'), workerdConfig(join(folder, 'objects')))
    const binary = createRequire(join(peersFolder, 'package.json'))('workerd').default
    const child = start(binary, ['serve', join(folder, 'config.capnp'), '--control-fd=3'], {}, cleanups)
    const { port } = await firstDocument<{ port: number }>(child.stdio[3] as Readable)
    return Array.from({ length: actors }, (_, id) => `http://127.0.0.1:${port}/${id}`)
  },

  async rivetkit(folder, actors, cleanups) {
    // RivetKit detaches its engine, and records the process id.
    const record = join(folder, '.rivetkit/var/engine/runtime.json')
    const stopEngine = (): void => {
      process.off('exit', stopEngine)
      if (existsSync(record)) process.kill(JSON.parse(readFileSync(record, 'utf8')).pid, 'SIGKILL')
    }
    process.prependListener('exit', stopEngine)
    cleanups.push(stopEngine)
    const env = {
      HOME: folder,
      NODE_ENV: 'production',
      RIVETKIT_STORAGE_PATH: folder,
      RIVET__TELEMETRY__ENABLED: 'false',
      RIVET_ENVOY_VERSION: '1',
      RIVET_LOG_LEVEL: 'error',
    }
    const args = [join(peersFolder, 'rivet.mjs'), String(await freePort()), String(actors)]
    const child = start(process.execPath, args, env, cleanups)
    return (await firstDocument<{ urls: string[] }>(child.stdout as Readable)).urls.map((url) => `${url}/action/add`)
  },
}

/** Installs the peers into `peers/`, a private package outside the workspace. They include their binaries, so no script runs. */
export function installPeers(note: (text: string) => void): void {
  const lockfile = readFileSync(join(peersFolder, 'package-lock.json'), 'utf8')
  const stamp = join(peersFolder, 'node_modules/.orbit-peers.json')
  if (existsSync(stamp) && readFileSync(stamp, 'utf8') === lockfile) return
  note('installing workerd and rivetkit into bench/actors/peers')
  const { command, args, env } = npmCommand()
  const flags = ['ci', '--ignore-scripts', '--loglevel=error']
  execFileSync(command, [...args, ...flags], { cwd: peersFolder, env, stdio: ['ignore', 'ignore', 'inherit'] })
  writeFileSync(stamp, lockfile)
}

function start(program: string, args: readonly string[], env: object, cleanups: Cleanups): ChildProcess {
  const child = spawn(program, args, {
    env: { PATH: process.env.PATH, ...env },
    stdio: ['ignore', 'pipe', 'inherit', 'pipe'],
  })
  const exited = once(child, 'exit')
  process.prependOnceListener('exit', () => child.kill('SIGKILL'))
  cleanups.push(() => child.kill('SIGKILL') && exited)
  return child
}

async function firstDocument<Document>(output: Readable): Promise<Document> {
  for await (const line of createInterface({ input: output })) {
    if (!line.startsWith('{')) continue
    output.resume()
    return JSON.parse(line)
  }
  throw new Error('a server exited before it started listening')
}

function workerdConfig(directory: string): string {
  return `using Workerd = import "/workerd/workerd.capnp";
    const config :Workerd.Config = (
      services = [
        (name = "main", worker = (
          modules = [(name = "counter.mjs", esModule = embed "counter.mjs")],
          compatibilityDate = "2026-01-01",
          durableObjectNamespaces = [(className = "Counter", uniqueKey = "counter", enableSql = true)],
          durableObjectStorage = (localDisk = "objects"),
          bindings = [(name = "counters", durableObjectNamespace = "Counter")])),
        (name = "objects", disk = (path = ${JSON.stringify(directory)}, writable = true))],
      sockets = [(name = "http", address = "127.0.0.1:0", http = (), service = "main")]);`
}
