/**
 * Loaded with LD_PRELOAD, delays every sync and direct write by as many microseconds as the first four bytes of the file
 * SLOW_SYNC_FILE say. The file is mapped, so that the bench can change the disk's speed under running servers.
 */

#include "../../tests/support/slow-disk.h"

#include <fcntl.h>
#include <stdint.h>
#include <sys/mman.h>

static const volatile uint32_t *duration_us;

__attribute__((constructor)) static void map_duration(void) {
  int fd = open(getenv("SLOW_SYNC_FILE"), O_RDONLY);
  duration_us = mmap(NULL, sizeof *duration_us, PROT_READ, MAP_SHARED, fd, 0);
  if (duration_us == MAP_FAILED) abort();
  close(fd);
}

static int is_sound(void) { return *duration_us == 0; }

static int before_sync(void) {
  usleep(*duration_us);
  return 0;
}
