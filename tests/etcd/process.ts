/** `orbit serve` with the etcd API, as a process. */

import { startServer } from '../cli/orbit.ts'
import type { EtcdProcess } from './reference.ts'

/** `stop` is kill -9. */
export async function startOrbit(directory: string, flags: readonly string[] = []): Promise<EtcdProcess> {
  const { run, pid } = await startServer(['--data', directory, '--etcd-port', '0', ...flags])
  const [line] = await run.says(/^.*\n/)
  return {
    url: JSON.parse(line).etcd.url,
    pid,
    stop() {
      if (run.child.exitCode === null && run.child.signalCode === null) process.kill(pid, 'SIGKILL')
      return run.finished
    },
  }
}
