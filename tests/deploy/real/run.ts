/**
 * `npm run test:deploy [-- PART...] [--image FILE]`: builds the image, and follows the manual in a container, with Compose,
 * under systemd and on Kubernetes. `--image` keeps the built image in FILE, and uses it again in later runs.
 */

import assert from 'node:assert/strict'
import { resolve } from 'node:path'
import { test } from 'node:test'
import { parseArgs } from 'node:util'
import { compose } from './compose.ts'
import { container } from './container.ts'
import { helm } from './helm.ts'
import { hasDocker, Lab, noSandbox } from './lab.ts'
import { systemd } from './systemd.ts'

const parts = { container, compose, systemd, kubernetes: helm }
const { values, positionals } = parseArgs({ allowPositionals: true, options: { image: { type: 'string' } } })
for (const name of positionals) assert.ok(Object.hasOwn(parts, name), `the parts are ${Object.keys(parts).join(', ')}`)
assert.ok(hasDocker || !noSandbox, `no Docker engine runs, and ${noSandbox}`)

test(`the deployments, on ${hasDocker ? 'Docker' : 'Podman'}`, async (t) => {
  const lab = new Lab()
  t.after(() => lab.close())
  await lab.open(values.image && resolve(values.image))
  for (const [name, part] of Object.entries(parts)) {
    if (positionals.length > 0 && !positionals.includes(name)) continue
    await t.test(name, { skip: (part === systemd || part === helm) && noSandbox }, (context) => part(context, lab))
  }
})
