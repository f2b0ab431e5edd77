/** Builds released commits, with which the upgrade tests and the `release` benchmark compare this code. */

import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { cacheFolder } from '../../tools/cache.mjs'
import { root } from '../support/files.ts'

export const lastRelease = '0f485627'

/** Takes the path of a checkout, or a commit of this repository, which it builds once in the user's cache directory. */
export function checkoutOf(name: string): string {
  if (existsSync(name)) return resolve(name)
  const checkout = join(cacheFolder, 'releases', name)
  // The last file of the archive, so that an interrupted run unpacks it again.
  if (!existsSync(join(checkout, 'tsconfig.json'))) {
    const input = execFileSync('git', ['archive', name], { cwd: root, maxBuffer: 2 ** 30 })
    mkdirSync(checkout, { recursive: true })
    execFileSync('tar', ['-x', '-C', checkout], { input })
  }
  execFileSync(process.execPath, ['tools/setup.mjs', '--no-dist'], { cwd: checkout, stdio: ['ignore', 2, 2] })
  return checkout
}
