#!/usr/bin/env node
/** The `orbit` and `orbitkv` commands: runs the launcher of the checkout, or else the bundled one. */

import { existsSync } from 'node:fs'

const checkout = new URL('../../apps/node/bin/orbit.js', import.meta.url)
const bundled = new URL('../../dist/node_modules/@orbitkv/node/bin/orbit.js', import.meta.url)
await import((existsSync(checkout) ? checkout : bundled).href)
