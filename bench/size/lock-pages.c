/*
 * Locks files in the page cache, which a kernel may otherwise empty at any time. misses.ts runs it.
 *
 *   lock-pages FILE...
 *
 * For each line `lock INDEX BYTES` on its standard input, it locks the first bytes of that file, and prints `ok` or
 * `failed REASON`. The locks end with the input.
 */

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

int main(int count, char **paths) {
  size_t bytes;
  for (int index; scanf(" lock %d %zu", &index, &bytes) == 2 && index + 1 < count; fflush(stdout)) {
    int fd = open(paths[index + 1], O_RDONLY);
    void *pages = fd < 0 ? MAP_FAILED : mmap(NULL, bytes, PROT_READ, MAP_SHARED, fd, 0);
    if (pages == MAP_FAILED || mlock(pages, bytes) != 0) printf("failed %s\n", strerror(errno));
    else puts("ok");
    close(fd);
  }
  return 0;
}
