package upgrade

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/fixture"
	"github.com/highwater/highwater/test/peer"
)

// TestBackups verifies and restores both points of the plain and the encrypted store that a release
// has written, and expires the first. Topic t has the numbers 1 to 1000 in the first point, and 1
// to 2000 in the second. Topic txn has 1 to 100, and group g stands at 400.
func TestBackups(t *testing.T) {
	for _, commit := range []string{"418fc58d", "ce789e0d"} {
		dir := fixture.Unpack(t, "highwater-"+commit+"-backup")
		for name, key := range map[string]string{"plain": "", "sealed": " --encryption-key-file " + filepath.Join(dir, "key")} {
			t.Run(commit+"/"+name, func(t *testing.T) {
				store := " --store file://" + filepath.Join(dir, name) + key
				points := pointID.FindAllString(backupTool(t, "list"+store), -1)
				slices.Sort(points)
				if len(points) != 2 {
					t.Fatalf("the store has the points %v", points)
				}
				for i, id := range points {
					if out := backupTool(t, "verify --point "+id+store); !strings.Contains(out, "The point is intact") {
						t.Error(out)
					}
					n := &node{Node: peer.Started(t, peer.Options{Software: peer.Highwater})}
					backupTool(t, "restore --yes --bootstrap-server "+n.Addr()+" --point "+id+store)
					n.expectNumbers(t, "t", 0, 1000*(i+1))
					n.expectNumbers(t, "txn", afterAborted, 100)
					n.expectGroup(t)
				}
				if out := backupTool(t, "expire --keep 0s"+store) + backupTool(t, "verify --point "+points[1]+store); !strings.Contains(out, "Removed 1 point") {
					t.Error(out)
				}
			})
		}
	}
}

// afterAborted is the offset in topic txn that follows its aborted transaction.
const afterAborted = 19942

var pointID = regexp.MustCompile(`\d{8}T\d{6}\.\d{3}Z-\d+-[0-9a-f]{16}`)

func backupTool(t *testing.T, command string) string {
	t.Helper()
	out, err := peer.Tool(peer.Highwater, "backup", strings.Fields(command)...).CombinedOutput()
	if err != nil {
		t.Fatalf("backup %s: %v\n%s", command, err, out)
	}
	return string(out)
}
