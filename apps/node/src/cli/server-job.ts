/** Starts a job on a running server (server/jobs.ts), and polls until it has ended. */

import { ServerLink } from '@orbitkv/transfer/targets'
import type { JobStatus } from '../server/jobs.ts'
import type { Context } from './context.ts'
import { credentialsOf } from './credentials.ts'
import { stoppedError } from './interrupts.ts'

const pollMs = 100

export async function runServerJob<Result>(
  context: Context,
  url: string,
  [command, ...options]: readonly ['ORBIT.BACKUP' | 'ORBIT.VERIFY', ...string[]],
  failure: (details: { url: string; reason: string }) => Error,
): Promise<Result> {
  const { clock, interrupts } = context
  const link = await ServerLink.connect(url, clock, credentialsOf(context, url))
  const ask = async (...words: string[]): Promise<JobStatus<Result>> =>
    JSON.parse(link.text(await link.call(command, ...words)))
  const next = `the server continues the ${command === 'ORBIT.BACKUP' ? 'backup' : 'check'}`
  try {
    for (let status = await ask('START', ...options); ; status = await ask('STATUS')) {
      if (status.state === 'done') return status.result
      if (status.state === 'failed') throw failure({ url: link.url, reason: status.message })
      if (interrupts.signal.aborted) throw stoppedError(interrupts, next)
      await clock.sleep(pollMs)
    }
  } finally {
    await link.close()
  }
}
