package storageloop

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
)

// PermissionAdvice says how to repair a log directory that has failed because of a file's owner or
// mode, as after sudo cp. It returns "" for other errors.
func PermissionAdvice(dir string, err error) string {
	if !errors.Is(err, syscall.EACCES) {
		return ""
	}
	quoted := "'" + strings.ReplaceAll(dir, "'", `'\''`) + "/'" // the slash follows a link
	return fmt.Sprintf("as root, run `chown -R %d %s && chmod -R u+rwX %s`", os.Geteuid(), quoted, quoted)
}
