/** Installs an example as its user would. The script's argument may name a tarball to use instead of packing one. */

import { cpSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { npmOutput } from '../packages/npm.ts'
import { root } from '../support/files.ts'
import { nodeFlags } from '../support/process.ts'

/** The installed package has no source, so its nodes start without the flags that select it. */
export const withoutSourceFlags = ['sh', '-c', `shift ${nodeFlags.length}; exec "$0" "$@"`]

export async function tarballIn(folder: string): Promise<string> {
  if (process.argv[2] !== undefined) return resolve(process.argv[2])
  return join(folder, JSON.parse(await npmOutput(['pack', '--json', '--pack-destination', folder], root))[0].filename)
}

/** Resolves to the project's folder. */
export async function installExample(name: string, folder: string): Promise<string> {
  const tarball = await tarballIn(folder)
  const project = join(folder, name)
  cpSync(join(root, 'examples', name), project, { recursive: true })
  await npmOutput(['install', '--no-audit', '--no-fund', tarball], project)
  return project
}
