/** Runs command lines inside the test process, to save the cost of spawning one. */

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { realClock } from '@orbitkv/runtime'
import { Interrupts, type SignalSource } from './cli/interrupts.ts'
import { runOrbit } from './cli/run.ts'
import { differences, type Fields } from './cli/schemas.ts'
import { Notes, Output, type OutputStream } from './cli/terminal/output.ts'

// The simulator gives these to its nodes, to count the work of the console and of a scrape.
export { clusterHandle } from './server/cluster/handle.ts'
export { clusterMetrics } from './server/cluster/metrics.ts'
export { statusRoutes } from './server/console/status-routes.ts'

export interface Ended {
  readonly code: number
  readonly stdout: string
  readonly bytes: Buffer
  readonly stderr: string
}

export interface InProcessOptions {
  readonly folder: string
  readonly env?: Readonly<Record<string, string>>
  /** Receives everything written to standard error. `interrupt` simulates Ctrl-C. */
  readonly told?: (text: string, interrupt: () => void) => void
  /** If true, the command is interrupted before it starts. */
  readonly isInterrupted?: boolean
}

class Captured implements OutputStream {
  readonly parts: Buffer[] = []
  readonly #onText: (text: string) => void

  constructor(told: (text: string) => void = () => undefined) {
    this.#onText = told
  }

  write(data: string | Uint8Array, done: (error?: Error | null) => void): boolean {
    const part = Buffer.from(data as string)
    this.parts.push(part)
    this.#onText(part.toString('utf8'))
    setImmediate(done)
    return true
  }

  on(): void {}

  get bytes(): Buffer {
    return Buffer.concat(this.parts)
  }
}

export interface Started {
  /** Resolves once standard error matches, with the match; fails if the command ends first. */
  says(pattern: RegExp): Promise<RegExpExecArray>
  /** Simulates Ctrl-C. */
  interrupt(): void
  readonly finished: Promise<Ended>
}

export function runInProcess(argv: readonly string[], options: InProcessOptions): Promise<Ended> {
  return startInProcess(argv, options).finished
}

export function startInProcess(argv: readonly string[], options: InProcessOptions): Started {
  const { folder, env = {}, told, isInterrupted = false } = options
  const interrupts = new Interrupts()
  const listeners = new Map<string, () => void>()
  const signals: SignalSource = { on: (event, listener) => listeners.set(event, listener) }
  interrupts.attach(signals, () => undefined)
  const interrupt = () => listeners.get('SIGINT')?.()
  if (isInterrupted) interrupt()
  let checkOutput = () => {}
  const stdout = new Captured()
  const stderr = new Captured((text) => {
    told?.(text, interrupt)
    checkOutput()
  })
  // --data would resolve against the test process's working directory instead of `folder`.
  const resolved = argv.map((arg, index) => (argv[index - 1] === '--data' ? join(folder, arg) : arg))
  const finished = runOrbit(resolved, {
    env,
    folder,
    input: nothing(),
    output: new Output(stdout, env),
    notes: new Notes(stderr, env),
    clock: realClock,
    interrupts,
  }).then((code) => {
    const [out, err] = [stdout.bytes, stderr.bytes]
    return { code, stdout: out.toString('utf8'), bytes: out, stderr: err.toString('utf8') }
  })
  return {
    async says(pattern) {
      const match = () => pattern.exec(stderr.bytes.toString('utf8'))
      const matches = new Promise<void>((resolve) => {
        checkOutput = () => {
          if (match() !== null) resolve()
        }
      })
      checkOutput()
      await Promise.race([matches, finished])
      return match() ?? assert.fail(`ended without ${pattern}: ${stderr.bytes}`)
    },
    interrupt,
    finished,
  }
}

/**
 * Runs a command with --json, asserts that it succeeds, and returns its document after checking it against the schema.
 */
export async function jsonInProcess<Document>(
  argv: readonly string[],
  fields: Fields,
  options: InProcessOptions,
): Promise<Document> {
  const { code, stdout, stderr } = await runInProcess([...argv, '--json'], options)
  assert.equal(code, 0, stderr)
  assert.match(stdout, /^[^\n]+\n$/, 'one document on one line')
  const document = JSON.parse(stdout) as Document
  assert.deepEqual(differences(document, fields), [], stdout)
  return document
}

async function* nothing(): AsyncGenerator<Uint8Array> {}
