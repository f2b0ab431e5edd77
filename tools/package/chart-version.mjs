// @ts-check
/** Run by `npm version`: copies the new version into the Helm chart, which cannot read it from package.json. */

import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { readJson, root } from '../toolchain.mjs'

const { version } = readJson(join(root, 'package.json'))
const path = join(root, 'deploy/helm/orbitkv/Chart.yaml')
writeFileSync(path, readFileSync(path, 'utf8').replace(/^(version|appVersion): .*/gm, `$1: ${version}`))
