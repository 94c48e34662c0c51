package freeport

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

// TestFind requests so many ports that random numbers alone would repeat some of them.
func TestFind(t *testing.T) {
	seen := map[int]bool{}
	for range 500 {
		ports, err := Find(3)
		if err != nil {
			t.Fatal(err)
		}
		for i, p := range ports {
			if seen[p] {
				t.Fatalf("port %d came twice", p)
			}
			if p != ports[0]+i {
				t.Fatalf("ports %v are not in a row", ports)
			}
			seen[p] = true
		}
	}
}

func TestCheck(t *testing.T) {
	ports, err := Find(1)
	if err != nil {
		t.Fatal(err)
	}
	if err := Check(ports[0]); err != nil {
		t.Errorf("a port that Find returned: %v", err)
	}
	l, err := net.Listen("tcp4", fmt.Sprintf("127.0.0.1:%d", ports[0]))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if err := Check(ports[0]); err == nil {
		t.Error("a port in use counts as free")
	}
}

// TestOtherProcess tests that two processes get different ports, although nobody listens on them.
func TestOtherProcess(t *testing.T) {
	const variable = "FREEPORT_CHILD"
	var mine []string
	for range 100 {
		ports, err := Find(20)
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range ports {
			mine = append(mine, fmt.Sprint(p))
		}
	}
	if os.Getenv(variable) != "" {
		fmt.Println(strings.Join(mine, " "))
		return
	}
	child := exec.Command(os.Args[0], "-test.run=^TestOtherProcess$")
	child.Env = append(os.Environ(), variable+"=1")
	out, err := child.CombinedOutput()
	theirs := strings.Fields(string(out))
	if err != nil || len(theirs) < len(mine) {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, p := range theirs {
		if slices.Contains(mine, p) {
			t.Fatalf("both processes got port %s", p)
		}
	}
}
