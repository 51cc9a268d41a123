/* A preloaded library that imitates a hung disk. While the file HUNG_DISK_FLAG exists, every call that changes the file
 * system of the directory HUNG_DISK blocks. So does a write to standard error, because logs are usually on that disk. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static const char *disk, *flag;
static dev_t device;

__attribute__((constructor)) static void start(void)
{
	struct stat found;

	disk = getenv("HUNG_DISK");
	if (disk && stat(disk, &found) == 0) {
		device = found.st_dev;
		flag = getenv("HUNG_DISK_FLAG");
	}
}

static void hang(void)
{
	const struct timespec pause = { .tv_nsec = 20000000 };

	while (syscall(SYS_faccessat, AT_FDCWD, flag, F_OK) == 0)
		syscall(SYS_nanosleep, &pause, NULL);
}

static void hang_for_descriptor(int fd)
{
	struct stat found;

	if (flag && fstat(fd, &found) == 0 &&
	    (found.st_dev == device || (fd == STDERR_FILENO && S_ISREG(found.st_mode))))
		hang();
}

static void hang_for_path(const char *path)
{
	if (flag && strncmp(path, disk, strlen(disk)) == 0)
		hang();
}

#define WRAP(type, name, parameters, arguments, wait) \
	type name parameters \
	{ \
		static type (*next) parameters; \
		if (!next) \
			next = dlsym(RTLD_NEXT, #name); \
		wait; \
		return next arguments; \
	}

WRAP(int, fsync, (int fd), (fd), hang_for_descriptor(fd))
WRAP(int, fdatasync, (int fd), (fd), hang_for_descriptor(fd))
WRAP(ssize_t, write, (int fd, const void *data, size_t n), (fd, data, n), hang_for_descriptor(fd))
WRAP(ssize_t, pwrite64, (int fd, const void *data, size_t n, off64_t at), (fd, data, n, at), hang_for_descriptor(fd))
WRAP(int, rename, (const char *from, const char *to), (from, to), hang_for_path(to))
WRAP(int, unlink, (const char *path), (path), hang_for_path(path))
WRAP(int, mkdir, (const char *path, mode_t mode), (path, mode), hang_for_path(path))

int open64(const char *path, int flags, ...)
{
	mode_t mode = 0;

	if (flags & O_CREAT) {
		va_list rest;

		va_start(rest, flags);
		mode = va_arg(rest, mode_t);
		va_end(rest);
		hang_for_path(path);
	}
	return syscall(SYS_openat, AT_FDCWD, path, flags | O_LARGEFILE, mode);
}
