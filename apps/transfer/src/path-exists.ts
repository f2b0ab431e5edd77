/** Whether a path exists. Throws `cli.file_missing` if that cannot be determined. */

import { stat } from 'node:fs/promises'
import { cliErrors } from './errors.ts'

export async function pathExists(path: string): Promise<boolean> {
  try {
    await stat(path)
    return true
  } catch (error) {
    const { code, message } = error as NodeJS.ErrnoException
    if (code === 'ENOENT' || code === 'ENOTDIR') return false
    throw cliErrors.file_missing({ file: path, reason: code ?? message }, error)
  }
}
