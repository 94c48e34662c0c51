//go:build integration

package year

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// hangLimit ends a program that neither computes nor lets its clock move. It is so long because a
// program with a low priority may get no processor for many minutes.
const hangLimit = time.Hour

// watch runs a program and prints its output. If its clock stands still, watch has it print its
// goroutines and end.
func watch(program *exec.Cmd) error {
	out, err := program.StdoutPipe()
	if err != nil {
		return err
	}
	program.Stderr = program.Stdout
	if err := program.Start(); err != nil {
		return err
	}
	moved, ended := make(chan struct{}, 1), make(chan error)
	go func() { ended <- relay(out, moved) }()
	movedAt, usedThen := time.Now(), time.Duration(0)
	for looks := time.Tick(time.Second); ; {
		select {
		case err := <-ended:
			return errors.Join(err, program.Wait())
		case <-looks:
		}
		used := cpuOf(program.Process)
		if len(moved) > 0 {
			<-moved
			movedAt, usedThen = time.Now(), used
		} else if used-usedThen > *watchdog || time.Since(movedAt) > hangLimit {
			fmt.Printf("--- FAIL: the clock has stood still for %v, and %v of CPU; look for goroutines that are running or runnable\n",
				time.Since(movedAt).Round(time.Second), used-usedThen)
			return errors.Join(program.Process.Signal(syscall.SIGQUIT), <-ended, program.Wait())
		}
	}
}

// relay prints a program's output, without the header that the fast clock puts before each write.
func relay(out io.ReadCloser, moved chan<- struct{}) error {
	defer out.Close()
	for {
		var header struct {
			Magic  uint32
			Time   int64
			Length uint32
		}
		if err := binary.Read(out, binary.BigEndian, &header); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if header.Length > 0 {
			if _, err := io.CopyN(os.Stdout, out, int64(header.Length)); err != nil {
				return err
			}
		} else if len(moved) == 0 { // see startClock
			moved <- struct{}{}
		}
	}
}

// cpuOf returns the CPU time that a process has used, or 0 if that is unknown.
func cpuOf(p *os.Process) time.Duration {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.Pid))
	if err != nil {
		return 0
	}
	fields := strings.Fields(string(stat))
	user, _ := strconv.Atoi(fields[13])
	system, _ := strconv.Atoi(fields[14])
	return time.Duration(user+system) * 10 * time.Millisecond
}
