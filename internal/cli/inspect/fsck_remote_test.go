package inspect

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/testkit/fixture"
)

func TestFsckRemote(t *testing.T) {
	dir := fixture.Unpack(t, "tiered-aiven-4.3")
	file := dir + "/1/server.properties"
	f := func(change error, wantStatus int, wants ...string) {
		t.Helper()
		if change != nil {
			t.Fatal(change)
		}
		status, out, errs := fsckTool("--config", file, "--remote")
		for _, want := range wants {
			if status != wantStatus || !strings.Contains(out+errs, want) {
				t.Fatalf("status %d; want %d and %q in\n%s%s", status, wantStatus, want, out, errs)
			}
		}
	}
	properties := bytes.ReplaceAll(fixture.Archive(t, "tiered-aiven-4.3")["1/server.properties"], []byte("{DIR}"), []byte(dir))
	f(os.WriteFile(file, properties, 0o644), 0, "0 errors, 0 warnings", "15 segments, 45 objects, 0 of them")
	const stem = "kafka/modes-I7FUrR0cTKq6Fgx6xyJ8Ng/0/00000000000000000000-"
	const listed, other = stem + "iNoqlrk8SfS0uGbOKvX0ow.log", stem + "AAAAAAAAAAAAAAAAAAAAAQ.log"
	// advice damages a file, expects the advice, and puts the file back.
	advice := func(text string, status int, name string, damage func(path string) error) {
		t.Helper()
		f(damage(dir+"/"+name), status, text)
		f(os.WriteFile(dir+"/"+name, fixture.Archive(t, "tiered-aiven-4.3")[name], 0o644), 0, "0 errors, 0 warnings")
	}
	put := func(text string) func(string) error {
		return func(path string) error { return os.WriteFile(path, []byte(text), 0o644) }
	}
	advice("Look for it in the bucket", 1, "remote/"+listed, os.Remove)
	advice("Otherwise restore the objects", 1, "remote/"+listed, put("x"))
	advice("copy the file from a replica", 1, "1/data/modes-0/leader-epoch-checkpoint", put("0\n1\nx y\n"))
	advice("repeat the check on the brokers", 1, "1/data/__remote_log_metadata-0/partition.metadata", put("x"))
	advice("Write the entries again", 1, "1/data/modes-0/leader-epoch-checkpoint", put("0\n1\n99 0\n")) // no entry has this epoch
	starts := "0\n5\n"
	for _, n := range "01234" {
		starts += "__remote_log_metadata " + string(n) + " 1\n"
	}
	advice("Delete no objects", 1, "1/data/log-start-offset-checkpoint", put(starts))
	for _, key := range []string{listed, strings.TrimSuffix(listed, "log") + "indexes"} {
		whole := fixture.Archive(t, "tiered-aiven-4.3")["remote/"+key]
		f(os.Truncate(dir+"/remote/"+key, int64(len(whole)-1)), 1, "1 error,", "0 to 54 of modes-0 can't be read: its "+filepath.Ext(key))
		f(os.WriteFile(dir+"/remote/"+key, whole, 0o644), 0, "0 errors")
	}
	f(os.WriteFile(file, bytes.ReplaceAll(properties, []byte("rsm.config.encryption"), []byte("#")), 0o644), 1, "is encrypted with the key pair", "Overwrite no key file")
	f(os.WriteFile(file, properties, 0o644), 0, "0 errors")
	onlyCopy := dir + "/remote/" + strings.Replace(other, "0000-", "9000-", 1)
	f(os.WriteFile(onlyCopy, nil, 0o644), 0, "Keep it: its topic exists, and no listed segment has offset 9000")
	f(os.Remove(onlyCopy), 0, "0 warnings")
	f(os.Rename(dir+"/remote/"+listed, dir+"/remote/"+other), 1, "1 error, 1 warning",
		listed+": error: the object is missing, but the catalogue lists it for the offsets 0 to 54 of modes-0", other+": warning: the catalogue does not name")
	f(os.WriteFile(dir+"/remote/kafka/notes", nil, 0o644), 1, "1 error, 1 warning", `"kafka/notes" is not an object of a segment`)
	f(os.WriteFile(dir+"/1/data/log-start-offset-checkpoint", []byte(starts), 0o644), 1, "the entries below offset 1 were deleted", "Delete no objects")
	parts, err := filepath.Glob(dir + "/1/data/__remote_log_metadata-*")
	for i := 0; i < len(parts) && err == nil; i++ {
		err = os.RemoveAll(parts[i])
	}
	f(err, 1, "not whole: 0, 1, 2, 3, 4.", "45 of them not judged")
	f(os.RemoveAll(dir+"/remote"), 2, "the store is not available")
}
