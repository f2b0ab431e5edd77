/** Lets a command work beside the program that has opened its data directory with `share`. */

import { resolve } from 'node:path'
import { hasCode } from '@orbitkv/base'
import type { Client, ServerError } from 'orbitkv/client'
import type { Context } from './context.ts'
import { stoppedError } from './interrupts.ts'

type Job = 'backup' | 'compact' | 'compactKeepingHistory' | 'stats' | 'verify'

/** Connects to the owner if `refusal` says that the directory is in use, and the owner shares it. Otherwise throws `refusal`. */
export async function connectToOwner({ config }: Context, refusal: unknown): Promise<Client> {
  // A table backend cannot even be read while it is open elsewhere.
  if (!hasCode(refusal, 'cli.folder_in_use') && !hasCode(refusal, 'engine.not_supported')) throw refusal
  const { connect } = await import('orbitkv/client')
  return connect(resolve(config.get('persistence.mmap.data_dir'))).catch(() => Promise.reject(refusal))
}

/** Has the owner do what the command could not. The owner has only the top store, so there must be no other. */
export async function askOwner<Result>(
  context: Context,
  refusal: unknown,
  name: Job,
  options?: object,
): Promise<Result> {
  const client = await connectToOwner(context, refusal)
  try {
    const { stores } = await (await import('../directory/stores.ts')).readDirectory(context.config)
    if (stores.length > 1) throw refusal
    return await runOwnerJob(client, name, options, context.interrupts)
  } finally {
    await client.close()
  }
}

export async function runOwnerJob<Result>(
  client: Client,
  name: Job,
  options: object = {},
  interrupts?: Context['interrupts'],
): Promise<Result> {
  type Reply = { result?: Result; error?: ConstructorParameters<typeof ServerError>[0] }
  const body = { id: crypto.randomUUID(), name, options }
  while (!interrupts?.signal.aborted) {
    const { result, error } = await client.api.call<Reply>({ method: 'POST', path: '/v1/jobs', body })
    if (error !== undefined) throw new (await import('orbitkv/client')).ServerError(error)
    if (result !== undefined) return result
  }
  throw stoppedError(interrupts, 'the program that has the directory open finishes the work')
}
