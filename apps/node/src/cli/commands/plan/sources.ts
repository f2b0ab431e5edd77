/** Collects the sources of a plan from the command line. In increasing precedence: preset, file, calibration, flags. */

import { calibration, type InputFault, inputSpecs, type PlanRequest, type Source, sourceOf } from '@orbitkv/planner'
import { readJsonFile, readKindFiles, readPlanFile, readPreset } from '../../../config/plan-files.ts'
import { cliErrors } from '../../../errors.ts'
import type { Context } from '../../context.ts'
import { inputFlags } from './command.ts'

export interface Gathered {
  readonly request: PlanRequest
  /** Errors in the node kind and calibration files. */
  readonly faults: readonly InputFault[]
}

export function gatherSources({ args, folder }: Pick<Context, 'args' | 'folder'>, file: string | undefined): Gathered {
  const { kinds, faults } = readKindFiles(args.text('kinds'), folder)
  const sources: Source[] = []
  const preset = args.text('preset')
  if (preset !== undefined) sources.push(readPreset(preset))
  if (file !== undefined) sources.push(readPlanFile(file, folder))
  const bench = args.text('calibrate')
  const measured = bench === undefined ? undefined : calibration(readJsonFile(bench, folder), bench)
  if (measured !== undefined) sources.push(measured.source)
  sources.push(commandLineOf(args))
  return { request: { sources, kinds }, faults: [...faults, ...(measured?.faults ?? [])] }
}

/** Collects the flags into a single plan source. Two flags that set the same input are an error. */
function commandLineOf(args: Context['args']): Source {
  const entries = new Map<string, readonly [text: string, origin: string]>()
  const add = (id: string, text: string, origin: string) => {
    const before = entries.get(id)
    if (before !== undefined) {
      const fault = `sets ${id}, which ${before[1]} also sets; keep only one`
      throw cliErrors.flag_invalid({ flag: origin, given: text, fault, command: 'plan' })
    }
    entries.set(id, [text, origin])
  }
  for (const [flag, id] of [
    ...inputFlags.map(([name, , id]) => [name, id] as const),
    ['backend', 'storage.backend'] as const,
    ['node-kind', 'node.kind'] as const,
  ]) {
    const text = args.text(flag)
    if (text !== undefined) add(id, text, `--${flag}`)
  }
  const set = args.text('set')
  if (set !== undefined) for (const [id, text] of settings(set)) add(id, text, '--set')
  const column = (index: 0 | 1) => Object.fromEntries([...entries].map(([id, entry]) => [id, entry[index]]))
  return sourceOf('the command line', column(0), column(1))
}

/**
 * Parses `a.b=1,c.d=2`. A comma inside a number is not a separator. An id may be shortened to its last component if
 * that is unambiguous.
 */
function settings(text: string): (readonly [id: string, text: string])[] {
  return text.split(/,(?=\s*[a-z_.]+=)/).map((entry) => {
    const equals = entry.indexOf('=')
    const name = entry.slice(0, Math.max(0, equals)).trim()
    if (name === '')
      throw cliErrors.flag_invalid({ flag: '--set', given: entry, fault: 'expected ID=VALUE', command: 'plan' })
    const matches = name.includes('.') ? [] : inputSpecs.filter(({ id }) => id.endsWith(`.${name}`))
    const id = matches.length === 1 ? (matches[0]?.id ?? name) : name
    return [id, entry.slice(equals + 1).trim()]
  })
}
