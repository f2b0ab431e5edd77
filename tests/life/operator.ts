/**
 * The operator, who runs the code of the `orbit` commands and knows only what they print.
 *
 * When a command fails, the operator does what the error's text advises. An error without advice fails the test, and so
 * does advice that has not helped after `attemptsMax` attempts.
 */

import { messageOf, OrbitError, second } from '@orbitkv/base'
import type { ClusterClient } from '@orbitkv/cluster'
import type { Life } from './life.ts'
import { Violation } from './model.ts'
import type { Site } from './site.ts'

const attemptsMax = 12

/** What the operator does when an error's text matches. `done` ends the command, and `again` repeats it. */
export type Advice = readonly (readonly [text: RegExp, follow: () => Promise<'again' | 'done'> | 'again' | 'done'])[]

const interrupted = new Error('interrupted; run the command again')

/** Runs a command until it succeeds, or resolves to undefined if advice has ended it. Its first attempts meet faults. */
export async function command<Result>(
  life: Life,
  site: Site,
  name: string | (() => string),
  run: (client: ClusterClient) => Promise<Result>,
  advice: Advice = [],
): Promise<Result | undefined> {
  const { clock, random } = life
  for (let attempt = 1; ; attempt++) {
    const line = `orbit ${typeof name === 'string' ? name : name()}`
    life.tell(`  ${site.name}$ ${line}`)
    const client = site.connect()
    if (attempt <= 2 && random.chance(4)) life.strike(site)
    const interruptions = attempt <= 2 && random.chance(6) ? [clock.sleep(random.below(80))] : []
    try {
      return await Promise.race([
        run(client),
        ...interruptions.map((due) => due.then(() => Promise.reject(interrupted))),
      ])
    } catch (error) {
      void client.close()
      if (error !== interrupted && !(error instanceof OrbitError)) throw error
      const text = messageOf(error)
      life.tell(`    ${text}`)
      life.check()
      const follow = [...advice, ...commonAdvice(life, site, error)].find(([pattern]) => pattern.test(text))?.[1]
      if (follow === undefined || attempt === attemptsMax) throw new Violation('no way back', `${line}: ${text}`)
      if ((await follow()) === 'done') return undefined
    } finally {
      void client.close()
    }
  }
}

function commonAdvice(life: Life, site: Site, error: unknown): Advice {
  const wait = async (): Promise<'again'> => {
    await life.untilFaultEnds()
    await life.clock.sleep(second)
    return 'again'
  }
  const isPassing = error instanceof OrbitError && (error.retry !== 'no' || /^(routing|disk|engine)\./.test(error.code))
  return [
    [/run the command again/, () => 'again'],
    [/add a node first/, () => (addNode(life, site) ? wait() : 'done')],
    ...(isPassing ? [[/./, wait] as const] : []),
  ]
}

export function addNode(life: Life, site: Site): boolean {
  const machine = site.addMachine()
  if (machine !== undefined) life.tell(`  ${machine.name} starts with an empty disk`)
  return machine !== undefined
}
