/**
 * Memory-mapped files, exposed as ArrayBuffers.
 *
 * Mappings are writable and, except for map_file_shared, private. A stray write then changes a copy of the page, instead
 * of changing the file or crashing the process. A mapping is released by `unmap`, by garbage collection of its
 * ArrayBuffer, or at thread exit, whichever comes first. All three run on the thread that created it.
 *
 * External memory accounting. V8 counts an ArrayBuffer's length as external memory and runs a full collection as that
 * count grows, which is pointless for file pages. We cannot simply subtract the length after mapping: V8 subtracts it
 * again when the buffer is detached or swept, and aborts if the count goes negative. There is no notification of a sweep,
 * and Node detaches an exiting thread's buffers before any cleanup hook runs. So the count must always cover all live
 * mappings. But V8 only reacts to growth since its last collection, so the count can be made to grow rarely:
 * - Each thread adds a credit for 12 mappings to the count in advance, which starts an incremental collection. If it uses
 *   credits in quick succession, as when a store opens, the next one equals its mapped bytes. A running store avoids that,
 *   because a step of half the heap's limit makes V8 stop the thread for a whole collection.
 * - A new mapping subtracts its length from the credit, leaving the count unchanged. In between, V8 starts a collection
 *   if the count is more than 64 MiB above its minimum since the last one. Part of the length is therefore subtracted
 *   beforehand. That offsets growth from other sources, so a mapping of just under 64 MiB triggers nothing.
 * - When a mapping is released, V8 subtracts its length itself. The credit does not change.
 *
 * The count is thus other memory + live mappings + credit, with credit >= 0. It never goes negative.
 */

#include "system.h"

#include "arguments.h"
#include "faults.h"
#include "functions.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>

/** A credit covers at least this many mappings, so that alternating map and unmap also triggers collections rarely. */
#define MAPPINGS_A_CREDIT 12
#define QUICK_SECONDS_MAX 1
/**
 * Before a mapping's ArrayBuffer is created, 1 / PART_BEFORE of its length is subtracted from the credit (see the file
 * header). The full length is subtracted as well afterwards.
 */
#define PART_BEFORE 4

/** One thread's mappings. Freed once the thread has exited and all its mappings are released. */
struct account {
  struct mapping *first;
  int64_t mapped_bytes;
  int64_t credit_bytes;
  time_t credited_at;
  size_t holders;
  /** The memory of `mappingFaults`; NULL once the thread is ending. */
  int32_t *fault_count;
};

struct mapping {
  struct account *account;
  struct mapping *previous;
  struct mapping *next;
  uint8_t *address;
  size_t length;
  bool mapped;
  bool is_file;
  /** Used only by the mapping of a file. */
  struct guarded_range guarded;
  /** The reference count. The ArrayBuffer's finalizer holds one reference, and `wrap` holds one while it runs. */
  int holders;
};

static void drop_account(struct account *account) {
  if (--account->holders == 0) free(account);
}

static void drop_mapping(struct mapping *mapping) {
  if (--mapping->holders > 0) return;
  drop_account(mapping->account);
  free(mapping);
}

static void end_mapping(struct mapping *mapping) {
  if (!mapping->mapped) return;
  mapping->mapped = false;
  struct account *account = mapping->account;
  if (mapping->previous != NULL) mapping->previous->next = mapping->next;
  else account->first = mapping->next;
  if (mapping->next != NULL) mapping->next->previous = mapping->previous;
  account->mapped_bytes -= (int64_t)mapping->length;
  if (mapping->is_file) unguard_range(&mapping->guarded);
  munmap(mapping->address, mapping->length);
}

static void on_buffer_finalized(napi_env env, void *data, void *hint) {
  (void)env;
  (void)data;
  struct mapping *mapping = hint;
  end_mapping(mapping);
  drop_mapping(mapping);
}

static void change_credit(napi_env env, struct account *account, int64_t change) {
  int64_t total;
  if (napi_adjust_external_memory(env, change, &total) == napi_ok) account->credit_bytes += change;
}

/** Ensures that the credit covers a mapping and the part that is subtracted beforehand. */
static void fill_credit(napi_env env, struct account *account, int64_t length) {
  if (account->credit_bytes >= 2 * length) return;
  int64_t several = MAPPINGS_A_CREDIT * length;
  time_t now = time(NULL);
  bool is_quick = now - account->credited_at <= QUICK_SECONDS_MAX;
  account->credited_at = now;
  change_credit(env, account, is_quick && account->mapped_bytes > several ? account->mapped_bytes : several);
}

struct thread_end {
  napi_env env;
  struct account *account;
};

static void on_thread_end(void *data) {
  struct thread_end *end = data;
  int64_t total;
  napi_adjust_external_memory(end->env, -end->account->credit_bytes, &total);
  end->account->credit_bytes = 0;
  forget_fault_count(end->account->fault_count);
  end->account->fault_count = NULL;
  drop_account(end->account);
  free(end);
}

bool prepare_mappings(napi_env env) {
  struct account *account = calloc(1, sizeof *account);
  struct thread_end *end = calloc(1, sizeof *end);
  if (account == NULL || end == NULL) {
    free(account);
    free(end);
    return false;
  }
  // The thread's reference, released by on_thread_end.
  account->holders = 1;
  *end = (struct thread_end){env, account};
  if (napi_set_instance_data(env, account, NULL, NULL) == napi_ok &&
      napi_add_env_cleanup_hook(env, on_thread_end, end) == napi_ok) {
    return true;
  }
  free(account);
  free(end);
  return false;
}

static struct account *thread_account(napi_env env) {
  void *account = NULL;
  return napi_get_instance_data(env, &account) == napi_ok ? account : NULL;
}

napi_value create_fault_count(napi_env env) {
  napi_value buffer, array;
  napi_ref kept;
  void *count;
  if (napi_create_arraybuffer(env, sizeof(int32_t), &count, &buffer) != napi_ok ||
      napi_create_reference(env, buffer, 1, &kept) != napi_ok ||
      napi_create_typedarray(env, napi_int32_array, 1, buffer, 0, &array) != napi_ok) {
    return NULL;
  }
  thread_account(env)->fault_count = count;
  return array;
}

/**
 * Finds this thread's live mapping at `address`. A linear search suffices, because lookups are rare and there are at
 * most a few thousand mappings.
 */
static struct mapping *find_mapping(napi_env env, const void *address) {
  struct account *account = thread_account(env);
  struct mapping *found = account == NULL ? NULL : account->first;
  while (found != NULL && found->address != address) found = found->next;
  return found;
}

/** Creates the ArrayBuffer. On failure, undoes everything and returns NULL. */
static napi_value wrap(napi_env env, struct mapping *mapping) {
  struct account *account = mapping->account;
  account->holders++;
  account->mapped_bytes += (int64_t)mapping->length;
  mapping->next = account->first;
  if (account->first != NULL) account->first->previous = mapping;
  account->first = mapping;
  mapping->mapped = true;
  // One reference for this function and one for the finalizer, which may run even if creating the ArrayBuffer fails.
  mapping->holders = 2;
  napi_value buffer = NULL;
  int64_t length = (int64_t)mapping->length;
  fill_credit(env, account, length);
  int64_t credit_bytes = account->credit_bytes;
  change_credit(env, account, -length / PART_BEFORE);
  if (napi_create_external_arraybuffer(env, mapping->address, mapping->length, on_buffer_finalized, mapping, &buffer) ==
      napi_ok) {
    change_credit(env, account, -length);
  } else {
    change_credit(env, account, credit_bytes - account->credit_bytes);
    end_mapping(mapping);
    buffer = NULL;
  }
  drop_mapping(mapping);
  return buffer;
}

static napi_value new_mapping(napi_env env, int64_t length, int flags, int fd, int64_t offset) {
  void *address = mmap(NULL, (size_t)length, PROT_READ | PROT_WRITE, flags, fd, (off_t)offset);
  if (address == MAP_FAILED) {
    throw_system(env, "map", errno);
    return NULL;
  }
  struct mapping *mapping = calloc(1, sizeof *mapping);
  struct account *account = thread_account(env);
  if (mapping == NULL || account == NULL) {
    free(mapping);
    munmap(address, (size_t)length);
    throw_system(env, "map", ENOMEM);
    return NULL;
  }
  mapping->account = account;
  mapping->address = address;
  mapping->is_file = fd >= 0;
  mapping->length = (size_t)length;
  mapping->guarded = (struct guarded_range){.address = address, .length = (size_t)length, .fault_count = account->fault_count};
  if (mapping->is_file) guard_range(&mapping->guarded);
  napi_value buffer = wrap(env, mapping);
  if (buffer == NULL) throw_internal(env, "map: this runtime refuses an external ArrayBuffer");
  return buffer;
}

static napi_value map_as(napi_env env, napi_callback_info info, int flags) {
  napi_value values[3];
  if (!read_arguments(env, info, 3, values)) return NULL;
  int fd;
  int64_t offset, length;
  if (!read_descriptor(env, values[0], &fd)) return NULL;
  if (!read_integer(env, values[1], "offset", SAFE_INTEGER_MAX, &offset)) return NULL;
  if (!read_integer(env, values[2], "length", SAFE_INTEGER_MAX - (double)offset, &length)) return NULL;
  if ((uint64_t)offset % page_size() != 0) {
    throw_argument(env, "offset", "a multiple of the page size");
    return NULL;
  }
  if (length == 0 || (uint64_t)length > SIZE_MAX) {
    throw_argument(env, "length", "from 1 to the size of the address space");
    return NULL;
  }
  off_t size = file_size(fd);
  if (size < 0) {
    throw_system(env, "map", errno);
    return NULL;
  }
  if (offset + length > size) {
    throw_system(env, "map of a range that ends after the file", EINVAL);
    return NULL;
  }
  return new_mapping(env, length, flags, fd, offset);
}

/** map(fd, offset, length): an ArrayBuffer over that range of the file, which must lie within the file. */
napi_value map_file(napi_env env, napi_callback_info info) {
  int flags = MAP_PRIVATE;
#ifdef MAP_NORESERVE
  // Otherwise the whole of a writable private mapping would count against the commit limit.
  flags |= MAP_NORESERVE;
#endif
  return map_as(env, info, flags);
}

/** mapShared(fd, offset, length): like map_file, but writes to the buffer go to the file. */
napi_value map_file_shared(napi_env env, napi_callback_info info) { return map_as(env, info, MAP_SHARED); }

/** mapMemory(length): zeroed anonymous memory. Like other mappings, it does not trigger garbage collection. */
napi_value map_memory(napi_env env, napi_callback_info info) {
  napi_value values[1];
  int64_t length;
  if (!read_arguments(env, info, 1, values)) return NULL;
  if (!read_integer(env, values[0], "length", (double)UINT32_MAX, &length)) return NULL;
  return new_mapping(env, length, MAP_PRIVATE | MAP_ANON, -1, 0);
}

static struct mapping *read_mapping(napi_env env, napi_value value) {
  struct bytes bytes;
  if (!read_buffer(env, value, &bytes)) return NULL;
  struct mapping *mapping = bytes.length == 0 ? NULL : find_mapping(env, bytes.data);
  if (mapping == NULL) throw_argument(env, "buffer", "a mapping that is not unmapped yet");
  return mapping;
}

/** unmap(buffer): releases the mapping. The buffer and all its views then have length 0. */
napi_value unmap_file(napi_env env, napi_callback_info info) {
  napi_value values[1];
  if (!read_arguments(env, info, 1, values)) return NULL;
  struct mapping *mapping = read_mapping(env, values[0]);
  if (mapping == NULL) return NULL;
  // Detach first, so that JavaScript never sees unmapped memory. The finalizer runs later and has nothing to unmap.
  if (napi_detach_arraybuffer(env, values[0]) != napi_ok) {
    throw_internal(env, "unmap: the buffer cannot be detached");
    return NULL;
  }
  end_mapping(mapping);
  return NULL;
}

/** firstFault(buffer): the offset of the first page of a mapping that was replaced by zeros (faults.c), or -1. */
napi_value first_fault(napi_env env, napi_callback_info info) {
  napi_value values[1], value;
  if (!read_arguments(env, info, 1, values)) return NULL;
  struct mapping *mapping = read_mapping(env, values[0]);
  if (mapping == NULL) return NULL;
  double offset = mapping->guarded.faults > 0 ? (double)mapping->guarded.first_fault_offset : -1;
  return napi_create_double(env, offset, &value) == napi_ok ? value : NULL;
}

struct advice {
  const char *name;
  /** -1 if this system lacks the advice, which is then ignored. */
  int number;
};

static const struct advice advices[] = {
    {"normal", MADV_NORMAL},
    {"random", MADV_RANDOM},
    {"sequential", MADV_SEQUENTIAL},
    {"will-need", MADV_WILLNEED},
// Never use MADV_DONTNEED here: it discards private writes to a file mapping, and all contents of anonymous memory.
// MADV_COLD only makes the pages preferred candidates for reclaim.
#ifdef __linux__
    {"cold", MADV_COLD},
#else
    {"cold", -1},
#endif
// Reclaims pages immediately. Private writes are preserved.
#ifdef __linux__
    {"page-out", MADV_PAGEOUT},
#else
    {"page-out", -1},
#endif
#ifdef MADV_HUGEPAGE
    {"huge-pages", MADV_HUGEPAGE},
#else
    {"huge-pages", -1},
#endif
};

static const struct advice *read_advice(napi_env env, napi_value value) {
  char name[16];
  size_t length;
  if (napi_get_value_string_utf8(env, value, name, sizeof name, &length) == napi_ok) {
    for (size_t i = 0; i < sizeof advices / sizeof *advices; i++) {
      if (strcmp(name, advices[i].name) == 0) return &advices[i];
    }
  }
  throw_argument(env, "advice", "normal, random, sequential, will-need, cold, page-out or huge-pages");
  return NULL;
}

/**
 * advise(buffer, start, length, advice): true if the kernel accepted the advice, false if it is unsupported for this
 * memory. `buffer` is a mapping or any other ArrayBuffer (such as an index that wants huge pages). For the latter, only
 * pages wholly inside the span are affected, since partial pages are shared with other allocations.
 */
napi_value advise(napi_env env, napi_callback_info info) {
  napi_value values[4];
  if (!read_arguments(env, info, 4, values)) return NULL;
  struct bytes bytes;
  size_t start, length;
  if (!read_memory(env, values[0], &bytes)) return NULL;
  if (!read_span(env, values[1], values[2], &bytes, &start, &length)) return NULL;
  const struct advice *advice = read_advice(env, values[3]);
  if (advice == NULL) return NULL;
  uintptr_t page_bytes = page_size();
  uintptr_t from = (uintptr_t)bytes.data + start;
  uintptr_t to = from + length;
  if (find_mapping(env, bytes.data) != NULL) {
    from = from / page_bytes * page_bytes;
    to = (to + page_bytes - 1) / page_bytes * page_bytes;
  } else {
    from = (from + page_bytes - 1) / page_bytes * page_bytes;
    to = to / page_bytes * page_bytes;
  }
  bool taken = false;
  if (advice->number >= 0 && from < to) {
    taken = madvise((void *)from, to - from, advice->number) == 0;
    // EINVAL: unsupported by this kernel or for this kind of memory. EAGAIN: temporarily out of resources.
    if (!taken && errno != EINVAL && errno != EAGAIN && errno != ENOSYS) {
      throw_system(env, "madvise", errno);
      return NULL;
    }
  }
  napi_value value;
  return napi_get_boolean(env, taken, &value) == napi_ok ? value : NULL;
}

/** A range to prefault in the thread pool. */
struct taking {
  uint8_t *from;
  size_t length;
  bool is_file;
  napi_ref buffer;
  napi_async_work work;
};

/**
 * Adds pages that are already in the page cache to the page tables. It works in small steps, because each madvise call
 * blocks mmap calls in this process while it runs.
 */
static void map_cached_pages(uint8_t *from, size_t length) {
#ifdef MADV_POPULATE_READ
  unsigned char resident[256];
  size_t page_bytes = page_size();
  for (size_t at = 0, step; at < length; at += step) {
    step = length - at < sizeof resident * page_bytes ? length - at : sizeof resident * page_bytes;
    if (mincore(from + at, step, resident) != 0) return;
    unsigned char all = 1;
    for (size_t page = 0; page < step / page_bytes; page++) all &= resident[page];
    if (all) madvise(from + at, step, MADV_POPULATE_READ);
  }
#else
  (void)from;
  (void)length;
#endif
}

/**
 * Prefaults a range on a pool thread. Prefaulting never changes page contents, so concurrent writes are safe. It is
 * also safe if the buffer has been detached: madvise fails on an unmapped range, and memory that reuses the address is
 * merely faulted in early.
 */
static void run_taking(napi_env env, void *data) {
  (void)env;
  struct taking *taking = data;
  if (taking->is_file) map_cached_pages(taking->from, taking->length);
#ifdef MADV_POPULATE_WRITE
  else madvise(taking->from, taking->length, MADV_POPULATE_WRITE);
#endif
}

static void finish_taking(napi_env env, napi_status status, void *data) {
  (void)status;
  struct taking *taking = data;
  napi_delete_reference(env, taking->buffer);
  napi_delete_async_work(env, taking->work);
  free(taking);
}

/**
 * takePages(buffer, start, length): prefaults the whole pages of a span off the event loop, so that the first write does
 * not wait for a page fault. Best effort. For a file mapping, only cached pages are mapped, and only for reading.
 */
napi_value take_pages(napi_env env, napi_callback_info info) {
  napi_value values[3];
  if (!read_arguments(env, info, 3, values)) return NULL;
  struct bytes bytes;
  size_t start, length;
  if (!read_memory(env, values[0], &bytes)) return NULL;
  if (!read_span(env, values[1], values[2], &bytes, &start, &length)) return NULL;
  uintptr_t page_bytes = page_size();
  uintptr_t from = ((uintptr_t)bytes.data + start + page_bytes - 1) / page_bytes * page_bytes;
  uintptr_t to = ((uintptr_t)bytes.data + start + length) / page_bytes * page_bytes;
  if (from >= to) return NULL;
  struct taking *taking = calloc(1, sizeof *taking);
  if (taking == NULL) return NULL;
  taking->from = (uint8_t *)from;
  taking->length = to - from;
  const struct mapping *mapping = find_mapping(env, bytes.data);
  taking->is_file = mapping != NULL && mapping->is_file;
  napi_value name;
  if (napi_create_reference(env, values[0], 1, &taking->buffer) != napi_ok) {
    free(taking);
    return NULL;
  }
  if (napi_create_string_utf8(env, "takePages", NAPI_AUTO_LENGTH, &name) != napi_ok ||
      napi_create_async_work(env, NULL, name, run_taking, finish_taking, taking, &taking->work) != napi_ok) {
    napi_delete_reference(env, taking->buffer);
    free(taking);
    return NULL;
  }
  if (napi_queue_async_work(env, taking->work) != napi_ok) finish_taking(env, napi_generic_failure, taking);
  return NULL;
}

/** residentBytes(buffer, start, length): how many bytes of the range are resident in memory. `start` must be page-aligned. */
napi_value resident_bytes(napi_env env, napi_callback_info info) {
  napi_value values[3];
  if (!read_arguments(env, info, 3, values)) return NULL;
  struct bytes bytes;
  size_t start, length;
  if (!read_buffer(env, values[0], &bytes)) return NULL;
  if (!read_span(env, values[1], values[2], &bytes, &start, &length)) return NULL;
  struct mapping *mapping = read_mapping(env, values[0]);
  if (mapping == NULL) return NULL;
  size_t page_bytes = page_size();
  if (start % page_bytes != 0) {
    throw_argument(env, "start", "a multiple of the page size");
    return NULL;
  }
  size_t resident = 0;
  enum { pages_a_call = 16384 };
  unsigned char pages[pages_a_call];
  for (size_t at = start; at < start + length; at += pages_a_call * page_bytes) {
    size_t span = start + length - at;
    if (span > pages_a_call * page_bytes) span = pages_a_call * page_bytes;
    if (mincore(mapping->address + at, span, (void *)pages) < 0) {
      throw_system(env, "mincore", errno);
      return NULL;
    }
    for (size_t page = 0; page * page_bytes < span; page++) {
      if ((pages[page] & 1) == 0) continue;
      size_t rest = span - page * page_bytes;
      resident += rest < page_bytes ? rest : page_bytes;
    }
  }
  napi_value value;
  return napi_create_double(env, (double)resident, &value) == napi_ok ? value : NULL;
}

// From linux/mempolicy.h, which is not installed on every system that has the system calls.
enum { policy_preferred = 1, policy_moves = 2, policy_of_address = 3, numa_nodes_max = 1024 };

/** The range [from, to) of whole pages inside a span. Returns false if it is empty. */
static bool whole_pages(const struct bytes *bytes, uintptr_t *from, uintptr_t *to) {
  uintptr_t page_bytes = page_size();
  *from = ((uintptr_t)bytes->data + page_bytes - 1) / page_bytes * page_bytes;
  *to = ((uintptr_t)bytes->data + bytes->length) / page_bytes * page_bytes;
  return *from < *to;
}

/**
 * discardPages(bytes): gives the whole pages of a Uint8Array back to the system. Their contents are lost, but they
 * remain usable. Best effort.
 */
napi_value discard_pages(napi_env env, napi_callback_info info) {
  napi_value values[1];
  struct bytes bytes;
  if (!read_arguments(env, info, 1, values)) return NULL;
  if (!read_bytes(env, values[0], "bytes", &bytes)) return NULL;
  uintptr_t from, to;
  if (whole_pages(&bytes, &from, &to)) madvise((void *)from, to - from, MADV_DONTNEED);
  return NULL;
}

/**
 * preferNode(buffer, node): prefers a NUMA node for the buffer's pages, and migrates existing ones. Returns false if the
 * node does not exist or the policy cannot be set.
 */
napi_value prefer_node(napi_env env, napi_callback_info info) {
  napi_value values[2];
  if (!read_arguments(env, info, 2, values)) return NULL;
  struct bytes bytes;
  int64_t node;
  if (!read_memory(env, values[0], &bytes)) return NULL;
  if (!read_integer(env, values[1], "node", numa_nodes_max - 1, &node)) return NULL;
  bool taken = false;
#if defined(__linux__) && defined(SYS_mbind)
  uintptr_t from, to;
  if (whole_pages(&bytes, &from, &to)) {
    enum { bits_a_word = 8 * sizeof(unsigned long) };
    unsigned long nodes[numa_nodes_max / bits_a_word] = {0};
    nodes[node / bits_a_word] = 1UL << (node % bits_a_word);
    // The kernel reads one bit fewer than maxnode.
    taken = syscall(SYS_mbind, from, to - from, policy_preferred, nodes, numa_nodes_max + 1, policy_moves) == 0;
  }
#endif
  napi_value value;
  return napi_get_boolean(env, taken, &value) == napi_ok ? value : NULL;
}

/** nodeOf(buffer): the NUMA node of the buffer's first whole page, or -1 if unknown. Faults that page in. */
napi_value node_of(napi_env env, napi_callback_info info) {
  napi_value values[1];
  if (!read_arguments(env, info, 1, values)) return NULL;
  struct bytes bytes;
  if (!read_buffer(env, values[0], &bytes)) return NULL;
  int node = -1;
#if defined(__linux__) && defined(SYS_get_mempolicy)
  uintptr_t from, to;
  if (!whole_pages(&bytes, &from, &to) || syscall(SYS_get_mempolicy, &node, NULL, 0, from, policy_of_address) != 0) {
    node = -1;
  }
#endif
  napi_value value;
  return napi_create_int32(env, node, &value) == napi_ok ? value : NULL;
}
