/** Refuses a module that could not read the stored actors, before it replaces the running one. */

import { type ActorCode, type ActorGateway, actorErrors } from '@orbitkv/actors'
import type { TypeManifest } from '@orbitkv/actors/runner'

/**
 * Throws `actors.bad_definition`. It reads all actors of a type only if the new definition covers fewer versions than
 * the running one, so an ordinary deploy reads nothing.
 */
export async function checkStoredVersions(
  gateway: Pick<ActorGateway, 'list'>,
  running: ActorCode,
  types: readonly TypeManifest[],
): Promise<void> {
  for (const { name, version, oldestVersion } of types) {
    const old = running.find(name)?.manifest
    if (old !== undefined && oldestVersion <= old.oldestVersion && version >= old.version) continue
    let cursor: string | undefined
    do {
      const page = await gateway.list(name, { cursor })
      const stored = page.actors.find((actor) => actor.version < oldestVersion || actor.version > version)
      if (stored !== undefined) {
        const remedy = stored.version > version ? `keep version ${stored.version}` : `add migration ${oldestVersion}`
        const problem = `it cannot read ${name}/${stored.id}, which is stored in version ${stored.version}; ${remedy}`
        throw actorErrors.bad_definition({ type: name, problem })
      }
      cursor = page.cursor
    } while (cursor !== undefined)
  }
}
