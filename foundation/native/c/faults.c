/**
 * Survives SIGBUS in the addon's own file mappings. The kernel raises it for a page that it cannot read, for one beyond the
 * end of a file that was cut short, and for a write to a shared mapping that finds no space.
 *
 * The handler maps zeros over the page, records that in the mapping, and counts it for the mapping's thread. JavaScript
 * compares that count after it has touched the bytes that it needs. Every other SIGBUS goes to the previous handler.
 *
 * A program's listener for SIGBUS makes libuv install its own handler. That one only queues an event and returns, so the
 * access would fault again for ever. The addon therefore takes the signal back, and passes on only those that were sent.
 *
 * Invariant: no thread touches a mapped file while it holds the lock, so the handler may wait for it.
 */

#include "system.h"

#include "faults.h"

#ifdef _WIN32

void reclaim_faults(void) {}
void guard_range(struct guarded_range *range) { (void)range; }
void unguard_range(struct guarded_range *range) { (void)range; }
void forget_fault_count(const volatile int32_t *count) { (void)count; }

#else

#include <dlfcn.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdatomic.h>

/** A replaced page may split a mapping in three, and a process has about 65,000. Past this, a whole mapping is replaced. */
#define REPLACED_PAGES_MAX 8192

static atomic_flag is_locked = ATOMIC_FLAG_INIT;
static struct guarded_range *first;
static size_t replaced_pages;
static size_t page_bytes;
static struct sigaction previous_action;
/** Whether the main thread calls `reclaim_faults` when its listeners change. */
static atomic_bool is_told_of_listeners;

static void lock(void) {
  while (atomic_flag_test_and_set(&is_locked)) sched_yield();
}

static void unlock(void) { atomic_flag_clear(&is_locked); }

/** Returns false if the address is not in a guarded range, or its page cannot be replaced. */
static bool replace_page(const uint8_t *address) {
  lock();
  struct guarded_range *range = first;
  while (range != NULL && (address < range->address || address >= range->address + range->length)) range = range->next;
  bool is_replaced = false;
  if (range != NULL) {
    size_t offset = (size_t)(address - range->address) / page_bytes * page_bytes;
    bool is_whole = replaced_pages >= REPLACED_PAGES_MAX;
    is_replaced = mmap(range->address + (is_whole ? 0 : offset), is_whole ? range->length : page_bytes,
                       PROT_READ | PROT_WRITE, MAP_FIXED | MAP_PRIVATE | MAP_ANON, -1, 0) != MAP_FAILED;
    if (range->faults++ == 0) range->first_fault_offset = offset;
    replaced_pages++;
    if (range->fault_count != NULL) ++*range->fault_count;
  }
  unlock();
  return is_replaced;
}

/** A handler that is not told the address cannot remove the cause of a fault. */
static bool can_handle_faults(const struct sigaction *action) {
  return action->sa_handler != SIG_DFL && action->sa_handler != SIG_IGN && (action->sa_flags & SA_SIGINFO);
}

static void on_bus_error(int number, siginfo_t *info, void *context) {
  int saved_errno = errno;
  bool is_fault = info->si_code == BUS_ADRERR || info->si_code == BUS_OBJERR || info->si_code == BUS_ADRALN;
  bool is_handled = is_fault && replace_page(info->si_addr);
  errno = saved_errno;
  if (is_handled) return;
  if (previous_action.sa_handler == SIG_DFL || (is_fault && !can_handle_faults(&previous_action))) {
    signal(number, SIG_DFL);
    raise(number);
  } else if (previous_action.sa_handler == SIG_IGN) {
    return;
  } else if (previous_action.sa_flags & SA_SIGINFO) {
    previous_action.sa_sigaction(number, info, context);
  } else {
    previous_action.sa_handler(number);
  }
}

static void install_handler(void) {
  struct sigaction action = {.sa_sigaction = on_bus_error, .sa_flags = SA_SIGINFO | SA_ONSTACK | SA_RESTART};
  sigfillset(&action.sa_mask);
  sigaction(SIGBUS, &action, &previous_action);
}

static void restore_handler(void) {
  struct sigaction current;
  lock();
  if (sigaction(SIGBUS, NULL, &current) == 0 && !can_handle_faults(&current)) install_handler();
  unlock();
}

/** Workers cannot see the main thread's listeners. If only they use the addon, this ends a repeating fault within a second. */
static void *watch_handler(void *unused) {
  for (; !is_told_of_listeners; sleep(1)) restore_handler();
  return unused;
}

static void start_handling(void) {
  // Node unloads an addon with the last worker that uses it, and the handler must outlive that.
  Dl_info library;
  if (dladdr(&first, &library) != 0) dlopen(library.dli_fname, RTLD_NOW | RTLD_NODELETE);
  page_bytes = page_size();
  install_handler();
  pthread_t watcher;
  if (!is_told_of_listeners && pthread_create(&watcher, NULL, watch_handler, NULL) == 0) pthread_detach(watcher);
}

static pthread_once_t once = PTHREAD_ONCE_INIT;

void reclaim_faults(void) {
  is_told_of_listeners = true;
  pthread_once(&once, start_handling);
  restore_handler();
}

void guard_range(struct guarded_range *range) {
  pthread_once(&once, start_handling);
  lock();
  range->next = first;
  if (first != NULL) first->previous = range;
  first = range;
  unlock();
}

void unguard_range(struct guarded_range *range) {
  lock();
  if (range->previous != NULL) range->previous->next = range->next;
  else first = range->next;
  if (range->next != NULL) range->next->previous = range->previous;
  replaced_pages -= range->faults;
  unlock();
}

void forget_fault_count(const volatile int32_t *count) {
  lock();
  for (struct guarded_range *range = first; range != NULL; range = range->next) {
    if (range->fault_count == count) range->fault_count = NULL;
  }
  unlock();
}

#endif
