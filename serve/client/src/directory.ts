/** Connects a client to the process that shares a directory. */

import { hasCode, type OrbitError } from '@orbitkv/base'
import { connectWith } from './client.ts'
import { clientErrors } from './errors.ts'
import { ownerUrl, platformOf } from './owner.ts'
import type { Client, ConnectOptions } from './types.ts'

/** `onAbsent` is called whenever a connection to the owner fails. */
export async function connectToDirectory(
  url: string,
  options?: ConnectOptions,
  onAbsent?: () => void,
): Promise<Client> {
  try {
    return await connectWith(platformOf(url, onAbsent))(ownerUrl, options)
  } catch (error) {
    if (!hasCode(error, 'client.unreachable')) throw error
    const reason = `no process of this user has opened it with share: true (${(error as OrbitError).details.reason})`
    throw clientErrors.unreachable({ url, reason }, error)
  }
}
