// @ts-check
/** Where the programs that tests need are kept. All checkouts share the directory, and removing it undoes every setup. */

import { homedir } from 'node:os'
import { join } from 'node:path'

export const cacheFolder = join(process.env.XDG_CACHE_HOME ?? join(homedir(), '.cache'), 'orbitkv')

/** The scripts that start the programs of debian.mjs. Tools put it on the PATH of their children. */
export const debianBinFolder = join(cacheFolder, 'debian', 'bin')
export const proxiesBinFolder = join(cacheFolder, 'debian-proxies', 'bin')
