/** Builds the access registry that a worker's protocols share. Rules name Redis commands, whatever the protocol. */

import { AccessRegistry, type AccessSettings } from '@orbitkv/access'
import { catalogueOf } from '../access/access.ts'
import { allCommands } from '../commands/index.ts'
import { commandsOf } from '../commands/table.ts'

export function createAccessRegistry(settings?: AccessSettings): AccessRegistry {
  return new AccessRegistry(catalogueOf(commandsOf(allCommands())), settings)
}
