/** The tarball that `npm pack` makes at the root. */

import { root } from '../../tools/toolchain.mjs'
import { installedSuite } from './installed-suite.ts'
import { npmOutput } from './npm.ts'

installedSuite(async (folder) => {
  const [{ filename }] = JSON.parse(await npmOutput(['pack', '--json', '--pack-destination', folder], root))
  return `./${filename}`
})
