/** Debian's etcd and etcdctl, for tests and the benchmark. */

import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { onPath } from '../../tools/debian.mjs'

export const noEtcd: string | false =
  onPath('etcd') && onPath('etcdctl') ? false : 'etcd is not installed (Debian: etcd-server, etcd-client)'

export interface EtcdProcess {
  readonly url: string
  readonly pid: number
  stop(): Promise<unknown>
}

export async function startReference(flags: readonly string[] = []): Promise<EtcdProcess> {
  const directory = mkdtempSync(join(tmpdir(), 'orbit-etcd-'))
  const anyPort = 'http://127.0.0.1:0'
  const urls = ['listen-client', 'advertise-client', 'listen-peer', 'initial-advertise-peer'].map(
    (name) => `--${name}-urls=${anyPort}`,
  )
  const args = [`--data-dir=${directory}`, ...urls, `--initial-cluster=default=${anyPort}`, ...flags]
  const child = spawn('etcd', args, { stdio: ['ignore', 'ignore', 'pipe'] })
  const kill = (): unknown => child.kill('SIGKILL')
  process.once('exit', kill)
  const closed = once(child, 'close').then(() => {
    process.off('exit', kill)
    rmSync(directory, { recursive: true, force: true })
  })
  const address = await new Promise<string>((resolve, reject) => {
    let log = ''
    child.stderr.on('data', (chunk: Buffer) => {
      log = log.slice(-4096) + chunk
      const match = /serving (?:insecure client|client traffic).*?(127\.0\.0\.1:\d+)\D/.exec(log)
      if (match) resolve(match[1]!)
    })
    closed.then(() => reject(new Error(`etcd exited: ${log}`)), reject)
  })
  return {
    url: `http://${address}`,
    pid: child.pid!,
    stop() {
      kill()
      return closed
    },
  }
}

/** Resolves to what it prints; rejects with its error text. */
export async function etcdctl(url: string, ...args: string[]): Promise<string> {
  const flags = [`--endpoints=${url}`, '--dial-timeout=60s', '--command-timeout=60s']
  const { stdout, stderr } = await promisify(execFile)('etcdctl', [...flags, ...args])
  return (stdout || stderr).trim()
}
