/** LATENCY: reports latency spikes (core/latency-monitor.ts) and per-command latency histograms. */

import type { Call, Command, CommandSpec } from '../core/command.ts'
import { helpCommand } from '../core/help.ts'
import type { LatencyEvent, LatencySample } from '../core/latency-monitor.ts'
import { CommandError } from '../protocol/command-error.ts'

const latency = {
  group: 'server',
  categories: [],
  complexity: 'O(1)',
  flags: ['admin', 'noscript', 'loading', 'stale'],
  since: '2.8.13',
} as const
const perNode = ['nondeterministic_output', 'request_policy:all_nodes', 'response_policy:special']

/**
 * Builds LATENCY. `find` looks up a command by its lowercase full name. In LATENCY HISTOGRAM, a command with
 * subcommands stands for all of them.
 */
export function latencyCommands(find: (name: string) => Command | undefined): readonly CommandSpec[] {
  const subcommands: readonly CommandSpec[] = [
    {
      ...latency,
      name: 'doctor',
      arity: 2,
      tips: perNode,
      summary: 'Returns a latency report.',
      syntax: '',
      run: doctor,
    },
    {
      ...latency,
      name: 'graph',
      arity: 3,
      tips: perNode,
      summary: 'Plots the samples of an event.',
      syntax: 'event',
      run: graph,
    },
    {
      ...latency,
      name: 'histogram',
      arity: -2,
      tips: perNode,
      since: '7.0.0',
      complexity: 'O(N) for N commands',
      summary: 'Returns latency histograms by command.',
      syntax: '[command [command ...]]',
      difference: 'Fast commands are timed 1 in 64.',
      run: (call) => histogram(call, find),
    },
    {
      ...latency,
      name: 'history',
      arity: 3,
      tips: perNode,
      summary: 'Returns the time and latency of each sample of an event.',
      syntax: 'event',
      run: (call) => {
        const samples = eventAt(call)?.samples ?? []
        call.reply.array(samples.length)
        for (const { timeSeconds, latencyMs } of samples) {
          call.reply.array(2)
          call.reply.integer(timeSeconds)
          call.reply.integer(latencyMs)
        }
      },
    },
    {
      ...latency,
      name: 'latest',
      arity: 2,
      tips: perNode,
      summary: 'Returns the latest and the highest latency of each event.',
      syntax: '',
      run: ({ reply, server }) => {
        const { events } = server.timings.monitor
        reply.array(events.size)
        for (const [name, { samples, maxMs }] of events) {
          const last = samples.at(-1) as LatencySample
          reply.array(4)
          reply.bulkText(name)
          reply.integer(last.timeSeconds)
          reply.integer(last.latencyMs)
          reply.integer(maxMs)
        }
      },
    },
    {
      ...latency,
      name: 'reset',
      arity: -2,
      tips: ['request_policy:all_nodes', 'response_policy:all_succeeded'],
      summary: 'Clears latency events.',
      syntax: '[event [event ...]]',
      run: ({ arguments: args, reply, server }) => {
        const names = Array.from({ length: args.count - 2 }, (_, i) => args.text(i + 2))
        reply.integer(server.timings.monitor.reset(names))
      },
    },
  ]
  return [
    {
      name: 'latency',
      arity: -2,
      flags: [],
      group: 'server',
      categories: [],
      since: '2.8.13',
      complexity: 'O(1)',
      summary: 'Latency monitoring.',
      syntax: 'subcommand [argument ...]',
      difference: 'The events are `command`, `fast-command` and `event-loop`.',
      subcommands: [...subcommands, helpCommand('latency', 'server', subcommands)],
    },
  ]
}

function eventAt({ arguments: args, server }: Call): LatencyEvent | undefined {
  return server.timings.monitor.events.get(args.text(2))
}

/** The histogram's bucket bounds: powers of two. */
const bounds = Array.from({ length: 31 }, (_, exponent) => 2 ** exponent)

function histogram({ arguments: args, reply, server }: Call, find: (name: string) => Command | undefined): void {
  const asked: Command[] = []
  for (let index = 2; index < args.count; index++) {
    const command = find(args.text(index).toLowerCase())
    if (command?.byName === undefined) asked.push(...(command === undefined ? [] : [command]))
    else asked.push(...command.byName.values())
  }
  const timed = (args.count === 2 ? [...server.commands()] : asked).filter(({ durations }) => durations !== undefined)
  reply.map(timed.length)
  for (const { fullName, calls, durations } of timed) {
    const below = durations?.below(bounds) ?? []
    const shown = below.flatMap((count, i) => (count > (below[i - 1] ?? 0) ? [[bounds[i], count] as const] : []))
    reply.bulkText(fullName)
    reply.map(2)
    reply.bulkText('calls')
    reply.integer(calls)
    reply.bulkText('histogram_usec')
    reply.map(shown.length)
    for (const [bound, count] of shown) {
      reply.integer(bound)
      reply.integer(count)
    }
  }
}

function doctor({ reply, server }: Call): void {
  const { events, thresholdMs } = server.timings.monitor
  if (thresholdMs === 0) {
    reply.verbatim(
      'I\'m sorry, Dave, I can\'t do that. Latency monitoring is disabled in this OrbitKV instance. You may use "CONFIG SET latency-monitor-threshold <milliseconds>." in order to enable it.\n',
    )
    return
  }
  if (events.size === 0) {
    reply.verbatim(`Dave, no latency spike of ${thresholdMs} milliseconds or more was observed. All is well.\n`)
    return
  }
  const lines = [...events].map(([name, { samples, maxMs }], i) => {
    const mean = samples.reduce((sum, { latencyMs }) => sum + latencyMs, 0) / samples.length
    return `${i + 1}. ${name}: ${samples.length} latency spikes (average ${mean.toFixed(0)}ms). Worst all time event ${maxMs}ms.`
  })
  const advice =
    "- SLOWLOG GET lists slow commands. Other event loop delays come from the store's background work or from the host: see INFO stats and orbit stats."
  reply.verbatim(`Dave, I have observed latency spikes in this OrbitKV instance.\n\n${lines.join('\n')}\n\n${advice}\n`)
}

const graphLines = ['_', 'o', '#', '|']
const graphRows = 4

/** Draws one column per sample, scaled so that the largest fills the height. */
function graph(call: Call): void {
  const event = eventAt(call)
  const name = call.arguments.text(2)
  if (event === undefined) throw new CommandError(`ERR No samples available for event '${name}'`)
  const all = event.samples.map(({ latencyMs }) => latencyMs)
  const [low, high] = [Math.min(...all), Math.max(...all)]
  const range = Math.max(1, high - low)
  const rows: string[] = []
  for (let row = graphRows - 1; row >= 0; row--) {
    const cells = all.map((latencyMs) => {
      const height = ((latencyMs - low) / range) * (graphRows - 1)
      if (Math.floor(height) === row) return graphLines[Math.round((height % 1) * (graphLines.length - 1))]
      return height > row ? '|' : ' '
    })
    rows.push(cells.join('').trimEnd())
  }
  call.reply.verbatim(
    `${name} - high ${high} ms, low ${low} ms (all time high ${event.maxMs} ms)\n${'-'.repeat(80)}\n${rows.join('\n')}\n`,
  )
}
