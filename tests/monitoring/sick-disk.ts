/** Makes the syncs of a real process slow, hung or failing, through a preloaded library that wraps the system calls. */

import { execFileSync, spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'

export const noSickDisk: string | false =
  (process.platform !== 'linux' || spawnSync('cc', ['--version']).status !== 0) && 'it needs Linux and a C compiler'

export interface SickDisk {
  /** The variables that put a process on this disk. */
  readonly env: Readonly<Record<string, string>>
  /** Applies to the syncs that begin from now on, and ends a hang. Without options the disk is sound. */
  set(state?: { delayMs?: number; hangs?: boolean; fails?: boolean }): void
}

const source = `
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int sick_sync(long call, int fd) {
  struct { int delay_ms, hangs, fails; } state = {0};
  int control = open(getenv("SICK_DISK"), O_RDONLY);
  while (pread(control, &state, sizeof state, 0) > 0 && state.hangs) usleep(20000);
  close(control);
  usleep(state.delay_ms * 1000);
  if (!state.fails) return syscall(call, fd);
  errno = EIO;
  return -1;
}

int fsync(int fd) { return sick_sync(SYS_fsync, fd); }
int fdatasync(int fd) { return sick_sync(SYS_fdatasync, fd); }
`

/** Builds the library in a directory of the test's. */
export function sickDisk(directory: string): SickDisk {
  const [library, control] = [join(directory, 'sick-disk.so'), join(directory, 'sick-disk')]
  execFileSync('cc', ['-shared', '-fPIC', '-x', 'c', '-o', library, '-'], { input: source })
  writeFileSync(control, new Int32Array(3))
  return {
    env: { LD_PRELOAD: library, SICK_DISK: control },
    set({ delayMs = 0, hangs = false, fails = false } = {}) {
      writeFileSync(control, Int32Array.of(delayMs, Number(hangs), Number(fails)), { flag: 'r+' })
    },
  }
}
