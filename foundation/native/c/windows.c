/**
 * The calls of system.h on Windows.
 *
 * Each call returns -1 and sets errno on failure, as its POSIX namesake does. Only what the addon asks of them is supported.
 */

#include "system.h"

#include "functions.h"

#ifdef _WIN32

#include <stdlib.h>
#include <string.h>
#include <windows.h>

/** The length of a transfer is a 32-bit number. The callers repeat a short transfer. */
#define TRANSFER_BYTES_MAX (1u << 30)

/*
 * A Windows lock also blocks reads of its range, so the locks cover two bytes far beyond the end of any file. Only holders
 * lock the first. A probe briefly locks the second, for which a new holder waits, so a probe never makes a holder fail.
 */
#define HOLDER_BYTE 0x7ffffffffffffff0
#define PROBED_BYTE 0x7ffffffffffffff1

/*
 * A DLL normally names the executable that it imports from, but the host may be node.exe, Electron or a renamed copy. So this
 * file defines the pointers through which imports are called, and fills them itself. build.mjs defines IMPORTS.
 */
#define DEFINE_IMPORT(name) void *__imp_##name;
IMPORTS(DEFINE_IMPORT)
__declspec(dllimport) HANDLE uv_get_osfhandle(int fd);

bool bind_imports(void) {
  HMODULE host = GetModuleHandleW(NULL);
#define BIND_IMPORT(name) \
  if ((__imp_##name = (void *)GetProcAddress(host, #name)) == NULL) return false;
  IMPORTS(BIND_IMPORT)
  return true;
}

static int errno_of(DWORD error) {
  switch (error) {
    case ERROR_ACCESS_DENIED: return EACCES;
    case ERROR_LOCK_VIOLATION: return EWOULDBLOCK;
    case ERROR_INVALID_HANDLE: return EBADF;
    case ERROR_WRITE_PROTECT: return EROFS;
    case ERROR_DISK_FULL:
    case ERROR_HANDLE_DISK_FULL:
    case ERROR_DISK_QUOTA_EXCEEDED: return ENOSPC;
    case ERROR_NOT_ENOUGH_MEMORY:
    case ERROR_COMMITMENT_LIMIT: return ENOMEM;
    case ERROR_INVALID_PARAMETER:
    case ERROR_MAPPED_ALIGNMENT: return EINVAL;
    case ERROR_INVALID_FUNCTION:
    case ERROR_NOT_SUPPORTED:
    case ERROR_CALL_NOT_IMPLEMENTED: return EOPNOTSUPP;
    default: return EIO;
  }
}

static int result_of(BOOL succeeded) {
  if (!succeeded) errno = errno_of(GetLastError());
  return succeeded ? 0 : -1;
}

static OVERLAPPED position_of(uint64_t offset) {
  return (OVERLAPPED){.Offset = (DWORD)offset, .OffsetHigh = (DWORD)(offset >> 32)};
}

ssize_t pread(int fd, void *target, size_t length, off_t offset) {
  OVERLAPPED position = position_of(offset);
  DWORD count;
  if (ReadFile(uv_get_osfhandle(fd), target, min(length, TRANSFER_BYTES_MAX), &count, &position)) return count;
  return result_of(GetLastError() == ERROR_HANDLE_EOF);
}

ssize_t pwrite(int fd, const void *source, size_t length, off_t offset) {
  OVERLAPPED position = position_of(offset);
  DWORD count;
  if (WriteFile(uv_get_osfhandle(fd), source, min(length, TRANSFER_BYTES_MAX), &count, &position)) return count;
  return result_of(FALSE);
}

int fdatasync(int fd) {
  // Windows refuses to flush a file that is open for reading only, which Linux allows. Such a handle has written nothing.
  return result_of(FlushFileBuffers(uv_get_osfhandle(fd)) || GetLastError() == ERROR_ACCESS_DENIED);
}

off_t file_size(int fd) {
  LARGE_INTEGER size;
  return result_of(GetFileSizeEx(uv_get_osfhandle(fd), &size)) < 0 ? -1 : size.QuadPart;
}

/** NTFS allocates the clusters of a file when it grows, and reads those that were never written as zeros. */
int fallocate(int fd, int mode, off_t offset, off_t length) {
  (void)mode;
  off_t size = file_size(fd);
  if (size < 0 || size >= offset + length) return size < 0 ? -1 : 0;
  FILE_END_OF_FILE_INFO end = {.EndOfFile.QuadPart = offset + length};
  return result_of(SetFileInformationByHandle(uv_get_osfhandle(fd), FileEndOfFileInfo, &end, sizeof end));
}

static BOOL lock_byte(HANDLE file, uint64_t byte, DWORD flags) {
  OVERLAPPED position = position_of(byte);
  return LockFileEx(file, flags, 0, 1, 0, &position);
}

static void unlock_byte(HANDLE file, uint64_t byte) {
  OVERLAPPED position = position_of(byte);
  UnlockFileEx(file, 0, 1, 0, &position);
}

/** Never waits for a holder. A shared lock serves only as a probe, and must be released at once. */
int flock(int fd, int operation) {
  HANDLE file = uv_get_osfhandle(fd);
  if (operation & LOCK_SH) return result_of(lock_byte(file, PROBED_BYTE, LOCKFILE_FAIL_IMMEDIATELY));
  if (operation & LOCK_EX) {
    return result_of(lock_byte(file, HOLDER_BYTE, LOCKFILE_EXCLUSIVE_LOCK | LOCKFILE_FAIL_IMMEDIATELY) &&
                     lock_byte(file, PROBED_BYTE, LOCKFILE_EXCLUSIVE_LOCK));
  }
  unlock_byte(file, PROBED_BYTE);
  unlock_byte(file, HOLDER_BYTE);
  return 0;
}

/**
 * Whether a private mapping of this length may be writable. Windows counts the whole of such a mapping against the
 * system's commit limit, so a large store would leave no memory for any program.
 */
static bool affords_copies(size_t length) {
  MEMORYSTATUSEX memory = {.dwLength = sizeof memory};
  return GlobalMemoryStatusEx(&memory) && memory.ullAvailPageFile > memory.ullTotalPageFile / 2 + length;
}

/** A private mapping of a file is read-only once half of the commit limit is in use. */
void *mmap(void *address, size_t length, int protection, int flags, int fd, off_t offset) {
  (void)protection;
  if (flags & MAP_ANON) {
    address = VirtualAlloc(NULL, length, MEM_RESERVE | MEM_COMMIT, PAGE_READWRITE);
    result_of(address != NULL);
    return address;
  }
  DWORD pages = flags & MAP_SHARED ? PAGE_READWRITE : affords_copies(length) ? PAGE_WRITECOPY : PAGE_READONLY;
  DWORD access = pages == PAGE_READWRITE ? FILE_MAP_WRITE : pages == PAGE_WRITECOPY ? FILE_MAP_COPY : FILE_MAP_READ;
  // A file cannot be truncated within a section, so the section ends with the range.
  OVERLAPPED start = position_of(offset), end = position_of(offset + length);
  HANDLE section = CreateFileMappingW(uv_get_osfhandle(fd), NULL, pages, end.OffsetHigh, end.Offset, NULL);
  address = section == NULL ? NULL : MapViewOfFile(section, access, start.OffsetHigh, start.Offset, length);
  result_of(address != NULL);
  if (section != NULL) CloseHandle(section);
  return address;
}

int munmap(void *address, size_t length) {
  (void)length;
  MEMORY_BASIC_INFORMATION region;
  if (VirtualQuery(address, &region, sizeof region) == 0) return result_of(FALSE);
  return result_of(region.Type == MEM_PRIVATE ? VirtualFree(address, 0, MEM_RELEASE) : UnmapViewOfFile(address));
}

int madvise(void *address, size_t length, int advice) {
  WIN32_MEMORY_RANGE_ENTRY range = {address, length};
  if (advice == MADV_WILLNEED && PrefetchVirtualMemory(GetCurrentProcess(), 1, &range, 0)) return 0;
  if (advice == MADV_DONTNEED && VirtualAlloc(address, length, MEM_RESET, PAGE_READWRITE) != NULL) return 0;
  errno = EINVAL;
  return -1;
}

/** Windows tells which pages this process has touched, but not which are cached, so all count as resident. */
int mincore(void *address, size_t length, unsigned char *pages) {
  (void)address;
  memset(pages, 1, (length + page_size() - 1) / page_size());
  return 0;
}

#else

bool bind_imports(void) { return true; }

#endif
