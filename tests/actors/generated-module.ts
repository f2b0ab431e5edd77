/** The actor module of generated.test.ts. Its effects go to files in `EFFECTS_FOLDER`, and it sometimes kills its own process. */

import { appendFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { programTypes, RecordedOutside } from '@orbitkv/actors/suite'

const effectsPerProcess = Number(process.env.EFFECTS_PER_PROCESS)
const outside = new RecordedOutside((ms) => setTimeout(ms))
let effects = 0

outside.effect = (actor, key, text) => {
  appendFileSync(join(process.env.EFFECTS_FOLDER!, actor), `${key}\t${text}\n`)
  if (++effects === effectsPerProcess) process.kill(process.pid, 'SIGKILL')
}

export const { Program, Peer } = programTypes(outside)
