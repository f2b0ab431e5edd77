/**
 * The system calls that the addon uses, under their POSIX names. On Windows, windows.c implements them.
 *
 * Include this header first, because it selects the features of the C library.
 */
#ifndef ORBITKV_SYSTEM_H
#define ORBITKV_SYSTEM_H

#define _GNU_SOURCE
#define _DARWIN_C_SOURCE
#define _FILE_OFFSET_BITS 64

#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <sys/types.h>
#include <unistd.h>

#ifdef _WIN32

enum { PROT_READ = 1, PROT_WRITE = 2 };
enum { MAP_SHARED = 1, MAP_PRIVATE = 2, MAP_ANON = 4 };
enum { MADV_NORMAL, MADV_RANDOM, MADV_SEQUENTIAL, MADV_WILLNEED, MADV_DONTNEED };
enum { LOCK_SH = 1, LOCK_EX = 2, LOCK_NB = 4, LOCK_UN = 8 };
#define MAP_FAILED NULL

/* A descriptor is one of Node's. The addon's own C library does not know it. */
ssize_t pread(int fd, void *target, size_t length, off_t offset);
ssize_t pwrite(int fd, const void *source, size_t length, off_t offset);
int fdatasync(int fd);
int fallocate(int fd, int mode, off_t offset, off_t length);
int flock(int fd, int operation);
void *mmap(void *address, size_t length, int protection, int flags, int fd, off_t offset);
int munmap(void *address, size_t length);
int madvise(void *address, size_t length, int advice);
int mincore(void *address, size_t length, unsigned char *pages);
off_t file_size(int fd);
static inline size_t page_size(void) { return 4096; }

#else

#include <sys/file.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/uio.h>

/** The size of a file, or -1 with errno set. */
static inline off_t file_size(int fd) {
  struct stat status;
  return fstat(fd, &status) < 0 ? -1 : status.st_size;
}

/** 16 KiB on Apple's processors, and up to 64 KiB on other arm64 systems. */
static inline size_t page_size(void) { return (size_t)sysconf(_SC_PAGESIZE); }

#endif

#ifdef __linux__

#include <sys/syscall.h>

/* The C library that a prebuilt addon is compiled against may be older than these. An old kernel answers EINVAL. */
#ifndef MADV_PAGEOUT
#define MADV_COLD 20
#define MADV_PAGEOUT 21
#endif
#ifndef MADV_POPULATE_READ
#define MADV_POPULATE_READ 22
#define MADV_POPULATE_WRITE 23
#endif
#ifndef RWF_NOWAIT
#define RWF_NOWAIT 8
#endif

#endif

#endif
