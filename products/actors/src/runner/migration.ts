/** Brings a stored state to the version of its type. A failure names the method that needed the state. */

import type { StoredState } from '../code.ts'
import { migrationFailureOf } from '../failure.ts'
import type { LocalInstance } from './local-instance.ts'

export function migrated({ type, actor }: LocalInstance, { version, text }: StoredState, method: string): string {
  try {
    return type.encode(type.migrate(actor.id, version, text), 'the migrated state')
  } catch (error) {
    throw migrationFailureOf(error, actor, method)
  }
}

/** It migrates anew, since the loaded text has lost the properties that a migration has made undefined. */
export function assertSettled({ type, actor }: LocalInstance, stored: StoredState | undefined, method: string): void {
  if (stored === undefined || stored.removed !== undefined) return
  try {
    type.assertSettled(actor.id, type.migrate(actor.id, stored.version, stored.text))
  } catch (error) {
    throw migrationFailureOf(error, actor, method)
  }
}
