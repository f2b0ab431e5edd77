/**
 * Follows a page of the manual as its reader would. The paragraph before a code block says what to do with it:
 *
 * | The paragraph has        | The block is                                                    |
 * |--------------------------|-----------------------------------------------------------------|
 * | "save this as `NAME`"    | written to that file                                            |
 * | "it prints:"             | compared with the output of the last commands                   |
 * | "leave it running"       | started, and the page continues once it has printed an HTTP URL |
 * | none of these            | run by bash, in the directory and variables of the last block   |
 *
 * The page's ports become free ones on loopback, and its system paths move into a temporary directory. machine.sh
 * stands in for npm, systemd and the management of users.
 */

import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join, resolve } from 'node:path'
import type { TestContext } from 'node:test'
import { root } from '../../tools/toolchain.mjs'
import { freePort } from '../support/ports.ts'
import { eventually, waitMsMax } from '../support/wait.ts'

/** The folder in which the package is installed, and a PATH with a supported Node. */
export interface Installation {
  readonly folder: string
  readonly env: NodeJS.ProcessEnv
}

interface Shell {
  readonly process: ChildProcess
  readonly exited: Promise<unknown>
  isClosed: boolean
  stdout: string
  /** Standard output and standard error. */
  log: string
}

const portsOfPages = [2379, 3000, 7379, 7380, 8080, 8443, 9090, 9479]

export class Walkthrough {
  readonly #machine: string
  readonly #ports: Map<number, number>
  readonly #env: NodeJS.ProcessEnv
  readonly #shells: Shell[] = []
  /** The commands that the page left running, in their order. */
  readonly #running: Shell[] = []

  static async begin(t: TestContext, installation: Installation): Promise<Walkthrough> {
    const ports = new Map<number, number>()
    for (const port of portsOfPages) ports.set(port, await freePort())
    const walkthrough = new Walkthrough(installation, ports)
    t.after(() => walkthrough.#end())
    return walkthrough
  }

  private constructor({ folder, env }: Installation, ports: Map<number, number>) {
    this.#machine = mkdtempSync(join(folder, 'machine-'))
    this.#ports = ports
    const home = join(this.#machine, 'admin')
    for (const path of [folder, this.#machine]) chmodSync(path, 0o755)
    mkdirSync(home, { mode: 0o700 })
    mkdirSync(join(this.#machine, 'etc'))
    writeFileSync(join(this.#machine, 'directory'), home)
    this.#env = {
      ...env,
      HOME: home,
      NODE_COMPILE_CACHE: join(folder, 'compiled'),
      MACHINE: this.#machine,
      INSTALLED: join(folder, 'node_modules'),
      CHECKOUT: root,
      PORT_9090: `${ports.get(9090)}`,
    }
    writeFileSync(join(this.#machine, 'variables'), '')
  }

  /** Where the last commands left the reader. */
  get directory(): string {
    return readFileSync(join(this.#machine, 'directory'), 'utf8').trim()
  }

  /** Replaces the ports, addresses and system paths of the manual with this walkthrough's. */
  localize(text: string): string {
    return text
      .replace(/\b\d{4}\b/g, (number) => `${this.#ports.get(Number(number)) ?? number}`)
      .replaceAll('0.0.0.0', '127.0.0.1')
      .replace(/(?<![\w.])\/(etc|var)\//g, (path) => this.#machine + path)
  }

  async follow(page: string): Promise<void> {
    let printed: string | undefined
    const steps = [...page.matchAll(/((?:^(?!```).+\n)*)\n^```(\w*)\n([\s\S]*?)^```$/gm)]
    assert.equal(2 * steps.length, page.match(/^```/gm)?.length, 'every block must follow an empty line')
    for (const step of steps) {
      // An earlier step may have started a cluster, which changes the ports.
      const [lines, language, block] = step.slice(1).map((text) => this.localize(text))
      const paragraph = lines.replaceAll('\n', ' ')
      const file = /save this as `(.+?)`/i.exec(paragraph)?.[1]
      if (file !== undefined) writeFileSync(resolve(this.directory, file), block)
      else if (/it prints:/i.test(paragraph)) assert.equal(printed?.trimEnd(), block.trimEnd())
      else if (language !== 'sh') assert.fail(`the page does not say what to do with\n${block}`)
      else if (block.startsWith('npx orbit cluster dev')) await this.#startCluster(block)
      else if (/leave it running/i.test(paragraph)) await this.start(block)
      else printed = await this.run(block)
    }
  }

  /** Runs commands, which must all succeed, and returns their standard output. */
  async run(commands: string): Promise<string> {
    const shell = this.#spawn(`${commands}\npwd > "$MACHINE/directory"; export -p > "$MACHINE/variables"`)
    await shell.exited
    assert.equal(shell.process.exitCode, 0, `${commands}\n${shell.log}\n${this.#serviceFiles('.log').join('\n')}`)
    return shell.stdout
  }

  async start(commands: string): Promise<void> {
    const shell = this.#spawn(commands)
    this.#running.push(shell)
    await eventually(() => shell.process.exitCode !== null || shell.log.includes('http://127.0.0.1:'))
    assert.equal(shell.process.exitCode, null, `${commands}\n${shell.log}`)
  }

  /** `orbit cluster dev` spreads its ports over a wide range, so it picks free ones itself, and the page takes those. */
  async #startCluster(command: string): Promise<void> {
    await this.start(`${command.trimEnd()} --port 0 --json`)
    const shell = this.#running.at(-1)!
    const { coordinator, nodes } = await eventually(() => JSON.parse(shell.stdout))
    this.#env.ORBIT_CLUSTER_COORDINATOR = coordinator
    for (const [index, { redis, http }] of nodes.entries()) {
      this.#ports.set(7379 + index, Number(new URL(redis).port))
      this.#ports.set(7479 + index, Number(new URL(http).port))
    }
  }

  /** Presses Ctrl-C in the terminal of the oldest command that is running. */
  async interrupt(): Promise<void> {
    const shell = this.#running.shift()!
    signal(-shell.process.pid!, 'SIGINT')
    await shell.exited
  }

  #spawn(commands: string): Shell {
    const script = `source "$CHECKOUT/tests/packages/machine.sh"; source "$MACHINE/variables"\n${commands}`
    const options = { cwd: this.directory, env: this.#env, detached: true, timeout: 2 * waitMsMax }
    const child = spawn('bash', ['-e', '-c', script], { ...options, stdio: ['ignore', 'pipe', 'pipe'] })
    const shell: Shell = { process: child, exited: once(child, 'close'), isClosed: false, stdout: '', log: '' }
    child.on('close', () => (shell.isClosed = true))
    child.stdout.on('data', (chunk) => (shell.stdout += chunk))
    for (const stream of [child.stdout, child.stderr]) stream.on('data', (chunk) => (shell.log += chunk))
    this.#shells.push(shell)
    return shell
  }

  /** The contents of the files that machine.sh keeps for each service. */
  #serviceFiles(ending: '.log' | '.pid'): string[] {
    const names = readdirSync(this.#machine).filter((name) => name.endsWith(ending))
    return names.map((name) => readFileSync(join(this.#machine, name), 'utf8'))
  }

  async #end(): Promise<void> {
    for (const { process } of this.#shells.filter(({ isClosed }) => !isClosed)) signal(-process.pid!, 'SIGKILL')
    for (const processId of this.#serviceFiles('.pid')) signal(Number(processId), 'SIGKILL')
    await Promise.all(this.#shells.map(({ exited }) => exited))
    rmSync(this.#machine, { recursive: true, force: true, maxRetries: 5 })
  }
}

/** Signals a process, or with a negative id its group, unless it has ended. */
function signal(id: number, name: NodeJS.Signals): void {
  try {
    process.kill(id, name)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'ESRCH') throw error
  }
}
