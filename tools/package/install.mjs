/** The `install` script: compiles the addon if the prebuilt one does not load. Does nothing in a checkout. */

import { existsSync } from 'node:fs'

const installer = new URL('../../dist/node_modules/@orbitkv/native/install.mjs', import.meta.url)
if (existsSync(installer)) await import(installer.href)
