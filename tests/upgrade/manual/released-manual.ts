/** Declares tests that follow the last release's manual with this code's packed package, and applies the upgrade steps of steps.ts. */

import assert from 'node:assert/strict'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, dirname, join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { pinnedNode } from '../../../tools/toolchain.mjs'
import { defaultPorts } from '../../packages/manual-suite.ts'
import { npmOutput } from '../../packages/npm.ts'
import { Walkthrough } from '../../packages/walkthrough.ts'
import { root } from '../../support/files.ts'
import { checkoutOf, lastRelease } from '../checkouts.ts'
import { newChanges, type Step, steps } from './steps.ts'

export const manual: string = checkoutOf(lastRelease)
const folder = mkdtempSync(join(tmpdir(), 'orbit-manual-'))
process.on('exit', () => rmSync(folder, { recursive: true, force: true }))
export const installed: string = join(folder, 'node_modules/orbitkv')
let installing: Promise<void> | undefined

async function install(): Promise<void> {
  const [{ filename }] = JSON.parse(await npmOutput(['pack', '--json', '--pack-destination', folder], root))
  writeFileSync(join(folder, 'package.json'), '{ "private": true, "type": "module" }\n')
  await npmOutput(['install', '--prefer-offline', '--no-audit', '--no-fund', `./${filename}`], folder)
}

/** `read` returns a file of the release. The reader is in an empty directory. */
type Program = (reader: Walkthrough, read: (path: string) => string, t: TestContext) => Promise<unknown>

const needed = new Set<Step>()

/** The program must pass as it was released, or else with the steps for the files that it reads. */
export function released(title: string, program: Program): void {
  test(title, async (t) => {
    installing ??= install()
    await installing
    const paths = new Set<string>()
    async function follow(applied: readonly Step[]): Promise<void> {
      const env = { PATH: [dirname(pinnedNode()), join(folder, 'node_modules/.bin'), process.env.PATH].join(delimiter) }
      const reader = await Walkthrough.begin(t, { folder, env })
      await reader.run(reader.localize(defaultPorts))
      function read(path: string): string {
        paths.add(path)
        const text = readFileSync(join(manual, path), 'utf8')
        return applied.reduce((text, step) => (step.path === path ? text.replace(step.replace, step.by) : text), text)
      }
      await program(reader, read, t)
    }
    await follow([]).catch(async (error) => {
      const own = steps.filter(({ path }) => paths.has(path))
      if (own.length === 0) throw error
      await follow(own)
      for (const step of own) needed.add(step)
    })
  })
}

/** Declare this after all programs. */
export function checkSteps(): void {
  test('each upgrade step is in the changelog, and a program needs it', () => {
    assert.deepEqual(
      steps.filter((step) => !newChanges.includes(step.changelog) || !needed.has(step)),
      [],
    )
  })
}
