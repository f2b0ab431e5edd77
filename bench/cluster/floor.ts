/**
 * The floor is a baseline that shows what this machine allows: any three-node quorum log, started by `--floor COMMAND`.
 *
 * The command is run three times, with `{node}` replaced by 0, 1 and 2, `{directory}` by a folder for their files, and
 * `{port}` by the first of 16 free ports. Node N must answer GET and SET for shard N on that port plus N.
 */

import { freePort } from '../../tests/support/ports.ts'
import { TestProcess } from '../../tests/support/process.ts'
import { temporaryFolder } from '../harness/temporary-folder.ts'
import type { Part } from './parts.ts'

export interface Floor {
  readonly ports: readonly number[]
  readonly pids: readonly number[]
}

/** Does not wait for the nodes to listen. Start and warm up the cluster next, which gives them time. */
export async function startFloor(
  scope: Parameters<Part>[0],
  command: string,
  env: Readonly<Record<string, string>> = {},
): Promise<Floor> {
  const folder = temporaryFolder('orbit-floor-')
  const port = await freePort(16)
  const nodes = [0, 1, 2].map((node) => {
    const values: Record<string, string | number> = { node, port, directory: folder.path }
    const line = command.replace(/\{(node|port|directory)\}/g, (_, name: string) => String(values[name]))
    return new TestProcess(['sh', '-c', `exec ${line}`], { env })
  })
  scope.after(async () => {
    for (const { child } of nodes) child.kill()
    await Promise.all(nodes.map(({ finished }) => finished))
    folder.remove()
  })
  return { ports: nodes.map((_, node) => port + node), pids: nodes.map(({ child }) => child.pid!) }
}
