/** `orbit config check` and `orbit config show`. */

import { formatBytes, formatDuration, valueWithoutSecrets, withoutSecrets } from '@orbitkv/base'
import { type Configuration, type EffectiveValue, faultLine } from '../../config/load.ts'
import { configToml } from '../../config/to-toml.ts'
import { recordedValues } from '../../directory/recorded.ts'
import { cliErrors } from '../../errors.ts'
import type { Verdict } from '../../server/verdict/verdict.ts'
import { escapeText, table } from '../../text.ts'
import type { Context } from '../context.ts'
import { exitCodes } from '../exit-codes.ts'

const hidden = '***'

/** A configuration, and its verdict unless the files were skipped. */
type Checked = Configuration & { readonly verdict?: Verdict }

export async function config(context: Context): Promise<number> {
  const { args, clock, env, output, json } = context
  const isShow = args.operand(0) === 'show'
  const failsOnNotes = args.on('strict')
  if (isShow && failsOnNotes) throw cliErrors.flag_not_here({ flag: '--strict', what: '`orbit config show`' })
  const config: Checked =
    isShow || args.on('skip-files')
      ? context.config
      : await (await import('./config-files.ts')).checkFiles(context.config, clock, env, { triesPorts: failsOnNotes })
  const failed = config.faults.length > 0 || (failsOnNotes && config.notes.length > 0)
  if (json) await output.json(configJson(config, failsOnNotes, failed))
  else if (isShow) await output.text(configToml(config, recordComments(config)))
  else await output.lines(checkLines(context, config, failsOnNotes))
  // `show` still prints the valid settings, and reports the errors on standard error.
  if (failed && !json && isShow) for (const fault of config.faults) context.notes.line(`orbit: ${faultLine(fault)}`)
  return failed ? exitCodes.config.code : exitCodes.ok.code
}

function recordComments(config: Configuration): ReadonlyMap<string, string> {
  return new Map(
    [...recordedValues(config)].map(([key, { option, value, origin }]) => [
      key,
      `Unless it is set, ${option} = ${value} comes from ${escapeText(origin)}.`,
    ]),
  )
}

/** The findings come last, because the table of values fills several screens. */
function checkLines({ output: { styles } }: Context, config: Checked, failsOnNotes: boolean): string[] {
  const { faults, notes, verdict } = config
  const acted = [...config.values.values()].filter(
    ({ key, origin }) => key.later === undefined || origin.kind !== 'default',
  )
  const findings = [
    ...(verdict?.unchecked ?? []).map((what) => `not checked: ${escapeText(withoutSecrets(what))}`),
    ...notes.map(
      ({ key, origin, note, remedy }) =>
        `${styles.accent('note')}   ${origin.label}: ${key}: ${note}${remedy ? `; ${remedy}` : ''}`,
    ),
    ...faults.map((fault) => `${styles.bad('error')}  ${faultLine(fault)}`),
  ]
  const counted = (count: number, noun: string): string => `${count} ${noun}${count === 1 ? '' : 's'}`
  let result = styles.good('ok')
  if (faults.length > 0) result = styles.bad(counted(faults.length, 'error'))
  else if (failsOnNotes && notes.length > 0) result = styles.bad(counted(notes.length, 'note'))
  const sections = [
    table([['key', 'value', 'from'], ...acted.map((value) => [value.key.path, shownValue(value), value.origin.label])]),
    verdict === undefined || faults.length > 0 ? [] : entranceLines(verdict),
    verdict === undefined || faults.length > 0 ? [] : changeLines(verdict),
    findings,
  ]
  const lines = sections.flatMap((section) => (section.length === 0 ? [] : [...section, '']))
  return [...lines, `${result}: ${config.file ?? 'no configuration file'}`]
}

function entranceLines({ entrances }: Verdict): string[] {
  const rows = entrances.map(({ name, host, port, isTls, needsCertificate, withoutLogin }) => [
    name,
    escapeText(`${host.includes(':') ? `[${host}]` : host}:${port}`),
    isTls ? `TLS${needsCertificate ? ' with a client certificate' : ''}` : 'clear text',
    withoutLogin,
  ])
  return table([['listener', 'address', 'transport', 'admitted without a password'], ...rows])
}

function changeLines({ changes }: Verdict): string[] {
  return Object.entries(changes ?? {}).flatMap(([what, names]) =>
    names.length === 0 ? [] : [`A restart changes these ${what}: ${escapeText(names.join(' '))}`],
  )
}

function shownValue({ key, value }: EffectiveValue): string {
  if (key.isSecret && value !== '') return hidden
  if (typeof value === 'number' && key.setting.kind === 'bytes') return formatBytes(value)
  if (typeof value === 'number' && key.setting.kind === 'duration') return formatDuration(value)
  return value === '' ? '""' : escapeText(valueWithoutSecrets(String(value)))
}

function configJson(config: Checked, failsOnNotes: boolean, failed: boolean): unknown {
  const recorded = recordedValues(config)
  return {
    ok: !failed,
    file: config.file ?? null,
    faults: config.faults.map(({ key, value, origin, fault }) => ({
      key,
      value: value ?? null,
      origin: origin.label,
      fault,
    })),
    notes: config.notes.map(({ key, origin, note }) => ({ key, origin: origin.label, note })),
    values: [...config.values.values()].map(({ key, value, origin }) => ({
      key: key.path,
      value: key.isSecret && value !== '' ? hidden : typeof value === 'string' ? valueWithoutSecrets(value) : value,
      origin: origin.label,
      variable: key.aliases[0] ?? key.env,
      acts: key.later === undefined,
      recorded: recorded.get(key.path),
    })),
    verdict: failsOnNotes && config.verdict ? verdictJson(config, config.verdict) : undefined,
  }
}

function verdictJson({ faults }: Configuration, { refusals, unchecked, entrances, changes }: Verdict): unknown {
  return {
    starts: faults.length + refusals.length === 0,
    ports: entrances.map(({ listener, host, port, isTls, needsCertificate, withoutLogin }) => ({
      listener,
      host,
      port,
      tls: isTls,
      needsCertificate,
      withoutLogin,
    })),
    changes: changes ?? null,
    ...(unchecked.length > 0 && { unchecked: unchecked.map(withoutSecrets) }),
  }
}
