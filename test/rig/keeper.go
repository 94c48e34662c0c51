package rig

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"sync"
	"syscall"
)

// keeper is a copy of this program that creates something in the kernel, and removes it when its
// standard input ends. The program can't do that itself: a timeout or a kill runs no cleanups. It
// could not even exit while one of its threads waits for a volume that it serves.
//
// Each JSON value on the keeper's input gets one on its output.
type keeper struct {
	mu       sync.Mutex
	requests *json.Encoder
	answers  *json.Decoder
	close    func() error
}

const keeperVariable = "HIGHWATER_RIG_KEEPER"

func startKeeper(kind string) (*keeper, error) {
	var complaints bytes.Buffer
	c := exec.Command("/proc/self/exe")
	// A volume has threads that block in system calls. None of them may wait for another's turn.
	c.Env = append(os.Environ(), keeperVariable+"="+kind, "GOMAXPROCS=4")
	c.Stderr = &complaints
	c.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // out of reach of Ctrl-C
	in, err := c.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := c.StdoutPipe()
	if err != nil {
		return nil, err
	}
	k := &keeper{requests: json.NewEncoder(in), answers: json.NewDecoder(out)}
	k.close = sync.OnceValue(func() error {
		in.Close()
		if err := c.Wait(); err != nil {
			return fmt.Errorf("keeper of a %s: %w: %s", kind, err, &complaints)
		}
		return nil
	})
	return k, c.Start()
}

// ask ends the keeper if it fails.
func (k *keeper) ask(request, answer any) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	err := k.requests.Encode(request)
	if err == nil {
		err = k.answers.Decode(answer)
	}
	if err != nil {
		return errors.Join(k.close(), err)
	}
	return nil
}

// keeping is the state of a keeper's own process.
type keeping struct {
	requests *json.Decoder
	answers  *json.Encoder
	undo     []func() error
}

func (k *keeping) atEnd(undo func() error) { k.undo = append(k.undo, undo) }

// init turns the program into a keeper if it was started as one.
func init() {
	keep := map[string]func(*keeping) error{"volume": keepVolume, "group": keepGroup}[os.Getenv(keeperVariable)]
	if keep == nil {
		return
	}
	signal.Ignore(syscall.SIGPIPE, syscall.SIGTERM)
	k := &keeping{requests: json.NewDecoder(os.Stdin), answers: json.NewEncoder(os.Stdout)}
	err := keep(k)
	if errors.Is(err, io.EOF) {
		err = nil
	}
	for _, undo := range slices.Backward(k.undo) {
		err = errors.Join(err, undo())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	os.Exit(0)
}

func run(command ...string) error {
	if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(command, " "), err, out)
	}
	return nil
}

// set writes one of the kernel's settings.
func set(path string, value any) error { return os.WriteFile(path, fmt.Append(nil, value), 0o644) }
