/** The calls with which upkeep checks files, and writes and frees large ones in pieces. They run on the pool of syncs, and need Linux. */

#include "system.h"

#include "functions.h"
#include "pool.h"

#ifdef __linux__

#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

static int run_write_back(struct job *job) {
  if (sync_file_range(job->fd, 0, 0, SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE) == 0) return 0;
  // Some sandboxes lack the call, or these flags.
  return errno == ENOSYS || errno == EPERM || errno == EOPNOTSUPP || errno == EINVAL ? 0 : errno;
}

/** The kernel grants a write lease only if no other open file refers to the inode. A mapping keeps its file open. */
static int run_shrink(struct job *job) {
  struct stat status;
  if (fstat(job->fd, &status) != 0) return errno;
  if (status.st_nlink > 0) return EBUSY;
  // Breaking a lease sends a signal. The default one would end the process, and this one is ignored.
  if (fcntl(job->fd, F_SETSIG, SIGURG) != 0 || fcntl(job->fd, F_SETLEASE, F_WRLCK) != 0) return errno;
  fcntl(job->fd, F_SETLEASE, F_UNLCK);
  return ftruncate(job->fd, job->offset) == 0 ? 0 : errno;
}

static int run_confirm(struct job *job) {
  const char *path = (const char *)job->data, *end = path + job->data_bytes;
  while (path < end) {
    const char *expected = path + strlen(path) + 1;
    struct stat status;
    char found[96];
    if (expected == end) return EINVAL;
    if (stat(path, &status) != 0) return errno;
    snprintf(found, sizeof found, "%lld,%lld,%lld,%llu,", (long long)status.st_ino, (long long)status.st_size,
             (long long)status.st_blocks, 1000000000ULL * (uint64_t)status.st_ctim.tv_sec + (uint64_t)status.st_ctim.tv_nsec);
    if (strncmp(found, expected, strlen(expected)) != 0) return EAGAIN;
    path = expected + strlen(expected) + 1;
  }
  return 0;
}

#else

static int run_confirm(struct job *job) { return (void)job, EOPNOTSUPP; }
static int run_write_back(struct job *job) { return (void)job, 0; }
static int run_shrink(struct job *job) { return (void)job, EOPNOTSUPP; }

#endif

/** writeBack(fd): a promise. It waits for the pages that are being written, and starts to write the other dirty ones. */
napi_value write_back(napi_env env, napi_callback_info info) {
  napi_value values[1];
  struct job job = {.run = run_write_back, .operation = "sync_file_range"};
  if (!read_arguments(env, info, 1, values) || !read_descriptor(env, values[0], &job.fd)) return NULL;
  return promise_job(env, pool_of_call(env, info), job, NULL);
}

/** shrinkRemoved(fd, size): a promise. It truncates a file that only this descriptor can reach, and refuses any other. */
napi_value shrink_removed(napi_env env, napi_callback_info info) {
  napi_value values[2];
  struct job job = {.run = run_shrink, .operation = "ftruncate"};
  if (!read_arguments(env, info, 2, values) || !read_descriptor(env, values[0], &job.fd) ||
      !read_integer(env, values[1], "size", SAFE_INTEGER_MAX, &job.offset)) {
    return NULL;
  }
  return promise_job(env, pool_of_call(env, info), job, NULL);
}

/** confirmFiles(list): a promise, which rejects unless every file has the status that the list gives. See src/index.ts. */
napi_value confirm_files(napi_env env, napi_callback_info info) {
  napi_value values[1];
  struct bytes list;
  if (!read_arguments(env, info, 1, values) || !read_bytes(env, values[0], "list", &list)) return NULL;
  if (list.length > 0 && list.data[list.length - 1] != 0) return throw_system(env, "stat", EINVAL), NULL;
  struct job job = {.run = run_confirm, .operation = "stat", .data_bytes = list.length};
  return promise_job(env, pool_of_call(env, info), job, list.data);
}
