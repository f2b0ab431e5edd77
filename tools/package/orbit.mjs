#!/usr/bin/env node
/** The `orbit` and `orbitkv` commands: runs the launcher of the checkout, or else the bundled one. */

import { existsSync } from 'node:fs'

const checkout = new URL('../../apps/node/bin/orbit.js', import.meta.url)
const bundled = new URL('../../dist/node_modules/@orbitkv/node/bin/orbit.js', import.meta.url)
if (!existsSync(checkout) && !existsSync(bundled)) {
  console.error(
    "orbit: this package was installed without its build; allow the package's scripts, and install it again",
  )
  process.exit(1)
}
await import((existsSync(checkout) ? checkout : bundled).href)
