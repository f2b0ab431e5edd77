/** Runs the drills and seeds in a process of their own, so that a broken rule affects no other test. */

import { spawnSync } from 'node:child_process'
import { join } from 'node:path'
import { sourceFlags, testFileFlags } from '../../tools/toolchain.mjs'

const flags = [...sourceFlags, ...testFileFlags(process.execPath)]

export function simulate(...args: string[]): string {
  const command = [...flags, join(import.meta.dirname, 'simulate.ts'), '--first=1', ...args]
  const { stdout, stderr } = spawnSync(process.execPath, command, { encoding: 'utf8' })
  return stdout + stderr
}
