/** The release that `npm run test:upgrade` compares with: the last one, or the commit or checkout on its command line. */

import { execFileSync } from 'node:child_process'
import { existsSync, mkdirSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { cacheFolder } from '../../tools/cache.mjs'
import { root } from '../support/files.ts'

const lastRelease = 'f4e4ee6d'

/** Builds a commit of this repository in the user's cache directory, and returns its checkout. A later call finds it built. */
function buildRelease(commit: string): string {
  const checkout = join(cacheFolder, 'releases', commit)
  // The last file of the archive, so that an interrupted run unpacks it again.
  if (!existsSync(join(checkout, 'tsconfig.json'))) {
    const input = execFileSync('git', ['archive', commit], { cwd: root, maxBuffer: 2 ** 30 })
    mkdirSync(checkout, { recursive: true })
    execFileSync('tar', ['-x', '-C', checkout], { input })
  }
  execFileSync(process.execPath, ['tools/setup.mjs', '--no-dist'], { cwd: checkout, stdio: ['ignore', 2, 2] })
  return checkout
}

export const releaseName: string = process.argv[2] ?? lastRelease

/** The release's checkout. */
export const release: string = existsSync(releaseName) ? resolve(releaseName) : buildRelease(releaseName)
