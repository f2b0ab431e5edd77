/** `orbit debug bundle`: a client of the HTTP API. */

import { basename, join, resolve } from 'node:path'
import { second } from '@orbitkv/base'
import { realDisk } from '@orbitkv/runtime'
import { cliErrors } from '../../../errors.ts'
import { callNode } from '../../connect-api.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'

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
  const status = await callNode(context, { method: 'GET', path: '/v1/status' }, timeout)
  const call = { method: 'POST', path: '/v1/debug/bundle', body: { seconds } } as const
  const { files } = await callNode<{ files: Record<string, string> }>(context, call, timeout)
  return { ...files, 'status.json': JSON.stringify(status, undefined, 2) }
}
