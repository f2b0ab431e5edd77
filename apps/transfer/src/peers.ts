/**
 * Loads the optional peer dependencies of some import and export formats. They are large, so they are not installed by
 * default. The error for a missing one gives the install command.
 */

import { assertPeerVersion } from '@orbitkv/runtime'
import { cliErrors } from './errors.ts'

/**
 * `load` imports the package `name`, and `what` names the feature that needs it. Errors: `cli.peer_missing`,
 * `cli.peer_failed`.
 */
export async function loadPeer<Module>(name: string, what: string, load: () => Promise<Module>): Promise<Module> {
  assertPeerVersion(name, import.meta.url)
  try {
    return await load()
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException
    // Match only the package itself. A missing dependency of the package means a broken installation.
    if (code === 'ERR_MODULE_NOT_FOUND' && message.includes(`'${name}'`))
      throw cliErrors.peer_missing({ name, what }, error)
    throw cliErrors.peer_failed({ name, reason: message.split('\n', 1)[0] }, error)
  }
}
