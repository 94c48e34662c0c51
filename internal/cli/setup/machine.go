package setup

import (
	"bufio"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"os/user"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// machine is what an installation needs from its host, apart from files.
type machine struct {
	configDir string
	service   account // of the node
	// asService runs f with the rights of that account, so that no file is ever root's.
	asService func(f func() error) error
	systemctl func(args ...string) error
	ask       func(ctx context.Context, address string, login scrapeLogin) answer
}

func thisMachine() (m machine, err error) {
	if os.Geteuid() != 0 {
		return m, errors.New("--install needs root; use sudo")
	}
	u, err := user.Lookup("highwater")
	if err != nil || !exists(configDir) {
		return m, errors.New("this host lacks the user highwater or " + configDir + "; install the Debian package first")
	}
	uid, uidErr := strconv.Atoi(u.Uid)
	gid, gidErr := strconv.Atoi(u.Gid)
	service := account{uid, gid}
	syscall.Umask(0o022) // the node must get through the directories above its own
	return machine{configDir, service, service.run, systemctl, ask}, errors.Join(uidErr, gidErr)
}

func (a account) run(f func() error) error {
	gid := os.Getegid()
	err := syscall.Setegid(a.gid)
	if err == nil {
		err = syscall.Seteuid(a.uid)
	}
	if err == nil {
		err = f()
	}
	return errors.Join(err, syscall.Seteuid(0), syscall.Setegid(gid))
}

func systemctl(args ...string) error {
	args = append(args, "highwater.service")
	if out, err := exec.Command("systemctl", args...).CombinedOutput(); err != nil {
		return fmt.Errorf("systemctl %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}

// scrapeLogin opens the metrics of the cluster's nodes.
type scrapeLogin struct {
	trust          *x509.CertPool
	user, password string
}

// askTimeout is the wait for one node's metrics. It is a guess.
const askTimeout = 5 * time.Second

// maxMetrics bounds what is read of a node's metrics.
const maxMetrics = 256 << 20

// ask reads a node's metrics. They are the only thing that a broker serves while it waits for a
// controller, and they include the quorum's only when the metadata log is open.
func ask(ctx context.Context, address string, login scrapeLogin) answer {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+address+"/metrics", nil)
	if err != nil {
		return answer{err: err}
	}
	request.SetBasicAuth(login.user, login.password)
	// A transport follows no redirect, and this one uses no proxy.
	response, err := (&http.Transport{TLSClientConfig: &tls.Config{RootCAs: login.trust}, DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		return answer{err: err}
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return answer{err: &url.Error{Op: "get", URL: request.URL.String(), Err: fmt.Errorf("status %d", response.StatusCode)}}
	}
	for lines := bufio.NewScanner(io.LimitReader(response.Body, maxMetrics)); lines.Scan(); {
		if offset, ok := strings.CutPrefix(lines.Text(), "kafka_server_raftmetrics_log_end_offset "); ok {
			return answer{hasMetadata: offset != "0"}
		}
	}
	return answer{err: errors.New("it has not opened its metadata log yet")}
}
