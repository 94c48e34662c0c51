package backups

import (
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/cli/tool/tooltest"
	"github.com/highwater/highwater/internal/objstore/awsconf/awstest"
	"github.com/highwater/highwater/internal/objstore/objstoretest"
)

func TestDryRunNamesItsCredentials(t *testing.T) {
	m, s3 := awstest.New(t), objstoretest.StartS3(objstoretest.S3Options{})
	defer s3.Close()
	m.Write(".aws/config", "[profile b]\nendpoint_url = "+s3.URL()+"\n"+awstest.Keys("user"))
	f := func(profile, line, text string, want bool) {
		t.Helper()
		m.Set("PROFILE=" + profile)
		if _, out, errs := tooltest.Call(t, Run, strings.Fields(line+" --store s3://bucket")...); strings.Contains(out+errs, text) != want {
			t.Errorf("%s printed\n%s%s\nwant %q: %t", line, out, errs, text, want)
		}
	}
	origin := `The credentials come from the keys of the profile "b". The server is ` + s3.URL()
	f("b", "expire --keep 1d --dry-run", origin, true)
	f("b", "expire --keep 1d", origin, false)
	f("c", "expire --keep 1d --dry-run --s3-endpoint "+s3.URL(), `names the profile "c"`, true)
}
