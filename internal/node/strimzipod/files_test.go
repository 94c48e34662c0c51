package strimzipod

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/internal/testkit/must"
)

// checkOwnerAs runs CheckOwner on a thread with another user. The thread ends with its goroutine.
func checkOwnerAs(user uintptr, dir string) error {
	result := make(chan error)
	go func() {
		runtime.LockOSThread()
		if _, _, errno := unix.RawSyscall(unix.SYS_SETUID, user, 0, 0); errno != 0 {
			result <- errno
			return
		}
		result <- CheckOwner(dir)
	}()
	return <-result
}

func TestCheckOwner(t *testing.T) {
	t.Chdir(t.TempDir())
	must.Succeed(t, errors.Join(os.Chmod(".", 0o755), os.MkdirAll("volume/log", 0o755)))
	if runtime.GOOS != "linux" || os.Getuid() != 0 || os.Chown("volume/log", 1001, 0) != nil {
		t.Skip("only root on Linux can act as two users")
	}
	f := func(owner int, mode os.FileMode, user uintptr, dir, want string) {
		t.Helper()
		must.Succeed(t, errors.Join(os.Chown("volume", owner, 0), os.Chmod("volume", mode)))
		if got := fmt.Sprint(checkOwnerAs(user, dir)); !strings.HasSuffix(got, want) {
			t.Errorf("user %d in %s, on a volume of %d with mode %o: got %s, want %s", user, dir, owner, mode, got, want)
		}
	}
	const remedy = "set runAsUser: 1001 in the pool's template.pod.securityContext, and fsGroup: 0 unless it has one"
	for user, want := range map[uintptr]string{1000: remedy, 1001: "<nil>"} {
		f(0, 0o755, user, "volume/log", want)
		f(1001, 0o700, user, "volume/log", want)
		f(1001, 0o755, user, "volume/new", want)
	}
	f(0, 0o755, 1000, "volume/new", "change the owner if the storage ignores that")
	f(0, 0o777, 1000, "volume/new", "<nil>")
}
