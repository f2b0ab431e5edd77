/** `orbit debug bundle`: a client of the HTTP API. */

import { basename, join, resolve } from 'node:path'
import { second } from '@orbitkv/base'
import { realDisk } from '@orbitkv/runtime'
import { connect } from 'orbitkv/client'
import { cliErrors } from '../../../errors.ts'
import { connectOptions } from '../../connect-options.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { defaultUrl } from '../actors/command.ts'

export async function debug(context: Context): Promise<number> {
  const { args, output } = context
  const directory = resolve(context.folder, args.text('to') ?? 'orbit-debug')
  const seconds = args.number('seconds') ?? 5
  const disk = realDisk()
  if (disk.exists(directory)) throw cliErrors.bundle_exists({ directory })
  const files = await fetchFiles(context, seconds)
  disk.makeDirectory(directory)
  for (const [name, text] of Object.entries(files)) {
    const file = disk.open(join(directory, basename(name)), 'create')
    const bytes = Buffer.from(text)
    file.write(bytes, 0, bytes.length, 0)
    file.close()
  }
  const names = disk.list(directory)
  await (context.json ? output.json({ directory, files: names }) : output.lines([`wrote ${directory}`]))
  return exitCodes.ok.code
}

async function fetchFiles(context: Context, seconds: number): Promise<Record<string, string>> {
  const timeout = (seconds + 30) * second
  const options = { ...connectOptions(context), discover: false, timeout, attemptTimeout: timeout }
  const client = await connect(context.args.text('url') ?? defaultUrl, options)
  try {
    const status = await client.api.call({ method: 'GET', path: '/v1/status' })
    const call = { method: 'POST', path: '/v1/debug/bundle', body: { seconds } } as const
    const { files } = await client.api.call<{ files: Record<string, string> }>(call)
    return { ...files, 'status.json': JSON.stringify(status, undefined, 2) }
  } finally {
    await client.close()
  }
}
