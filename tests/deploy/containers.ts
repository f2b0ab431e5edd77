/**
 * Runs the containers of a manifest as local processes, which needs no container engine. run.ts uses a real one.
 *
 * Each host gets its own loopback address and directory. In commands, variables and files, host names and 0.0.0.0
 * become those addresses, and container paths move into that directory. Ports and everything else stay as written.
 * A container without a host name must not listen. It keeps 0.0.0.0, which `orbit` treats differently from loopback.
 */

import { randomInt } from 'node:crypto'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import type { TestContext } from 'node:test'
import { root } from '../support/files.ts'
import { Daemon } from '../support/process.ts'

export type Env = Record<string, string>

export const notLinux = process.platform !== 'linux' && 'only Linux has all of 127.0.0.0/8 on loopback'

const dockerfile = readFileSync(join(root, 'deploy/Dockerfile'), 'utf8')
const command: string[] = ['ENTRYPOINT', 'CMD'].flatMap((word) =>
  JSON.parse(new RegExp(`^${word} (.+)`, 'm').exec(dockerfile)![1]),
)
export const image = {
  env: Object.fromEntries(
    Array.from(dockerfile.matchAll(/^ +(ORBIT_\w+)=(\S+)/gm), ([, name, value]) => [name, value]),
  ),
  /** Without the init process. */
  command: command.slice(command.indexOf('orbit')),
}

export class Containers {
  readonly directory = mkdtempSync(join(tmpdir(), 'orbit-deploy-'))
  readonly #subnet = `127.${randomInt(1, 255)}.${randomInt(1, 255)}`
  readonly #hosts: string[]
  readonly #daemons: Daemon[] = []

  /** Only these names resolve. */
  constructor(t: TestContext, hosts: string[]) {
    this.#hosts = hosts
    mkdirSync(join(this.directory, 'bin'))
    const orbit = `exec "${process.execPath}" --conditions=orbit-source "${root}apps/node/src/main.ts" "$@"`
    writeFileSync(join(this.directory, 'bin/orbit'), `#!/bin/sh\n${orbit}\n`, { mode: 0o755 })
    t.after(async () => {
      await Promise.all(this.#daemons.map((daemon) => daemon.kill()))
      rmSync(this.directory, { recursive: true, force: true })
    })
  }

  address(host: string): string {
    return `${this.#subnet}.${this.#hosts.indexOf(host) + 1}`
  }

  path(host: string, path: string): string {
    return join(this.directory, this.address(host), path)
  }

  write(host: string, path: string, text: string): void {
    mkdirSync(dirname(this.path(host, path)), { recursive: true })
    writeFileSync(this.path(host, path), this.#localize(host, text))
  }

  /** The caller starts it. */
  container(host: string, command: string[], env: Env, ready = /$^/): Daemon {
    for (const path of ['/data', '/tmp']) mkdirSync(this.path(host, path), { recursive: true })
    const localEnv = Object.entries(env)
      .filter(([, value]) => value !== null)
      .map(([name, value]) => [name, name === 'ORBIT_NODE_ID' ? value : this.#localize(host, value)])
    const daemon = new Daemon(
      command.map((word) => this.#localize(host, word)),
      {
        data: this.path(host, '/data'),
        ready,
        env: {
          ...Object.fromEntries(localEnv),
          PATH: `${join(this.directory, 'bin')}:${dirname(process.execPath)}:${process.env.PATH}`,
          NODE_COMPILE_CACHE: join(root, 'node_modules/.cache/compiled'),
          AWS_EC2_METADATA_DISABLED: 'true',
        },
      },
    )
    this.#daemons.push(daemon)
    return daemon
  }

  /** Runs a command that must succeed, and returns its output. */
  async run(host: string, command: string[], env: Env): Promise<string> {
    const daemon = this.container(host, command, env, /(?!)/)
    await daemon.start().catch(() => {})
    if ((await daemon.exited) !== 0) throw new Error(`${command.join(' ')}: ${daemon.output}`)
    return daemon.output
  }

  #localize(host: string, text: string): string {
    const local = text
      .replace(/(?<![\w./])\/(data|tmp\/zone|etc\/orbit|etc\/prometheus|prometheus)\b/g, (path) =>
        this.path(host, path),
      )
      .replaceAll('0.0.0.0', (any) => (this.#hosts.includes(host) ? this.address(host) : any))
      .replace(/[\w.-]+(?=:\d)|^[\w.-]+\.\w+$|^node-\d$/g, (name) =>
        this.#hosts.includes(name) ? this.address(name) : name,
      )
    const unknown = /[\w.-]+\.svc\b/.exec(local)
    if (unknown !== null) throw new Error(`no service provides ${unknown[0]}`)
    return local
  }
}
