/** Runs an operator's commands on this machine, in a sandbox or in a container, and takes them from the manual. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { root } from '../../support/files.ts'
import { type ProcessOptions, TestProcess } from '../../support/process.ts'

export class Shell {
  readonly #prefix: readonly string[]
  readonly #options: ProcessOptions

  constructor(prefix: readonly string[], options: ProcessOptions) {
    this.#prefix = prefix
    this.#options = options
  }

  /** A shell whose commands start with these words, and have these variables too. */
  within(prefix: readonly string[], env: ProcessOptions['env'] = {}): Shell {
    return new Shell([...this.#prefix, ...prefix], { ...this.#options, env: { ...this.#options.env, ...env } })
  }

  start(command: readonly string[], input: string | null = null): TestProcess {
    return new TestProcess([...this.#prefix, ...command], { ...this.#options, input })
  }

  /** Every command must succeed. Resolves to the standard output. */
  async run(script: string, input = ''): Promise<string> {
    console.error(`${Math.round(process.uptime())} s $ ${script.trim().split('\n')[0].slice(0, 150)}`)
    const shell = this.start(['timeout', '20m', 'bash', '-eo', 'pipefail', '-c', script], input)
    const { code, stdout } = await shell.finished
    assert.equal(code, 0, `${script}\n${shell.output.slice(-4000)}`)
    return stdout.trim()
  }
}

/** The first block of commands on a page of docs/ that contains this text. */
export function manual(page: string, text: string): string {
  const blocks = readFileSync(join(root, 'docs', page), 'utf8').matchAll(/^```sh\n(.*?)^```/gms)
  return [...blocks].find(([, block]) => block.includes(text))?.[1] ?? assert.fail(`${page} lacks ${text}`)
}

/** Node's types lack this member. */
export function hasPassed(t: TestContext): boolean {
  return Reflect.get(t, 'passed')
}
