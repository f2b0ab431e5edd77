/** Runs npm and other commands as a user outside the checkout would. */

import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { npmCommand } from '../../tools/toolchain.mjs'

const commandTimeoutMs = 9 * 60_000
const execute = promisify(execFile)
const npm = npmCommand()

/** Returns a command's standard output. If it fails, the error includes both output streams. */
export async function output(
  command: string,
  args: readonly string[],
  cwd: string,
  env: NodeJS.ProcessEnv,
): Promise<string> {
  const options = { cwd, env, shell: command.endsWith('.cmd'), timeout: commandTimeoutMs, maxBuffer: 64 * 1024 * 1024 }
  const { stdout } = await execute(command, args, options).catch((cause) => {
    throw new Error(`${command} ${args.join(' ')} failed\n${cause.stdout}\n${cause.stderr}`, { cause })
  })
  return stdout
}

/** Runs npm in a clean environment, without the variables that the current npm run set for its scripts. */
export function npmOutput(args: readonly string[], cwd: string, env: NodeJS.ProcessEnv = npm.env): Promise<string> {
  const told = /^(npm_(package|lifecycle|config_(local_)?prefix|command|config_workspace)|INIT_CWD|ORBIT_)/i
  const clean = Object.fromEntries(Object.entries(env).filter(([name]) => !told.test(name)))
  return output(npm.command, [...npm.args, '--loglevel=error', ...args], cwd, clean)
}
