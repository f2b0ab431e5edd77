/** `npm run test:git-install`: installs the last commit by its git URL. It builds a fresh clone, so `test:system` omits it. */

import { execFileSync } from 'node:child_process'
import { pathToFileURL } from 'node:url'
import { root } from '../../tools/toolchain.mjs'
import { installedSuite } from './installed-suite.ts'

const commit = execFileSync('git', ['rev-parse', 'HEAD'], { cwd: root, encoding: 'utf8' }).trim()
installedSuite(async () => `git+${pathToFileURL(root).href}#${commit}`, { isThorough: true })
