/** Makes the syncs and direct writes of a real process slow, hung or failing, through a preloaded library. */

import { execFileSync, spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { root } from '../support/files.ts'

export const noSickDisk: string | false =
  (process.platform !== 'linux' || spawnSync('cc', ['--version']).status !== 0) && 'it needs Linux and a C compiler'

export interface SickDisk {
  /** The variables that put a process on this disk. */
  readonly env: Readonly<Record<string, string>>
  /** Applies to the syncs that begin from now on, and ends a hang. Without options the disk is sound. */
  set(state?: { delayMs?: number; hangs?: boolean; fails?: boolean }): void
}

const source = `
#include "slow-disk.h"
#include <fcntl.h>

struct state { int delay_ms, hangs, fails; };

static struct state read_state(void) {
  struct state state = {0};
  int control = open(getenv("SICK_DISK"), O_RDONLY);
  if (pread(control, &state, sizeof state, 0) < 0) state = (struct state){0};
  close(control);
  return state;
}

static int is_sound(void) {
  struct state state = read_state();
  return !state.delay_ms && !state.hangs && !state.fails;
}

static int before_sync(void) {
  struct state state;
  while ((state = read_state()).hangs) usleep(20000);
  usleep(state.delay_ms * 1000);
  return state.fails;
}
`

/** Builds the library in a directory of the test's. */
export function sickDisk(directory: string): SickDisk {
  const [library, control] = [join(directory, 'sick-disk.so'), join(directory, 'sick-disk')]
  execFileSync(
    'cc',
    ['-shared', '-fPIC', '-pthread', '-I', join(root, 'tests/support'), '-x', 'c', '-o', library, '-', '-ldl'],
    { input: source },
  )
  writeFileSync(control, new Int32Array(3))
  return {
    env: { LD_PRELOAD: library, SICK_DISK: control },
    set({ delayMs = 0, hangs = false, fails = false } = {}) {
      writeFileSync(control, Int32Array.of(delayMs, Number(hangs), Number(fails)), { flag: 'r+' })
    },
  }
}
