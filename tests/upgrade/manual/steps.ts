/** The upgrade steps that the programs of the last release's manual need. programs.ts fails if one is missing or needless. */

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { root } from '../../support/files.ts'

export interface Step {
  /** A page or an example of the release. */
  readonly path: string
  /** The words in which the changelog gives the step. */
  readonly changelog: string
  readonly replace: string | RegExp
  readonly by: string
}

export const steps: readonly Step[] = []

/** The changelog's section for the next release, on one line. */
export const newChanges: string = readFileSync(join(root, 'CHANGELOG.md'), 'utf8')
  .split(/^## /m)[1]
  .replace(/\s+/g, ' ')
