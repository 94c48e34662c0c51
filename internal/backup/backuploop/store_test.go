package backuploop

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/highwater/highwater/internal/objstore"
	"github.com/highwater/highwater/internal/objstore/awsconf/awstest"
	"github.com/highwater/highwater/internal/objstore/objstoretest"
	"github.com/highwater/highwater/internal/testkit/must"
)

func fails(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hidden") {
		t.Errorf("got %v, want %q", err, want)
	}
}

// startS3 also replaces the machine's settings for AWS.
func startS3(t *testing.T) *objstoretest.S3 {
	server := objstoretest.StartS3(objstoretest.S3Options{PrivateAuthority: true})
	t.Cleanup(server.Close)
	awstest.New(t)
	t.Setenv("AWS_ACCESS_KEY_ID", objstoretest.AccessKeyID)
	t.Setenv("AWS_SECRET_ACCESS_KEY", objstoretest.SecretKey)
	t.Setenv("AWS_ENDPOINT_URL_S3", server.URL())
	return server
}

func TestBadLocations(t *testing.T) {
	server := startS3(t)
	f := func(location string, o S3Options, want string) {
		t.Helper()
		_, err := NewStore(location, o)
		fails(t, err, want)
	}
	f("/mnt/backup", S3Options{}, "write file:///mnt/backup")
	f("file://mnt/backup", S3Options{}, "three slashes")
	f("file:///", S3Options{}, "no directory")
	f("file:///a", S3Options{Region: "r"}, "begins with s3://")
	f("gs://bucket", S3Options{}, "--s3-endpoint")
	f("s3://id:hidden/x@bucket", S3Options{}, "AWS_ACCESS_KEY_ID")
	f("s3://bucket/a?secret=hidden", S3Options{}, "--s3-region")
	f("s3:///a", S3Options{}, "names the bucket")
	f("s3://bucket/../a", S3Options{}, "prefix")
	f("s3://bucket", S3Options{Endpoint: server.URL() + "/hidden"}, "--s3-endpoint must")
	f("s3://bucket", S3Options{Region: "EU (Ireland)"}, "eu-west-1")
	f("s3://bucket", S3Options{StorageClass: "glacier"}, "read at once")
	f("s3://bucket", S3Options{CAFile: "doc.go"}, "no certificate")
}

func TestRegion(t *testing.T) {
	f := func(o S3Options, variables, profile, want string) {
		t.Helper()
		m := awstest.New(t)
		m.Set(variables)
		m.Write(".aws/config", "[default]\n"+profile)
		opt, err := o.resolve() // sends nothing
		if cause, ok := strings.CutPrefix(want, "!"); ok {
			fails(t, err, cause)
		} else if err != nil || opt.Region != want {
			t.Errorf("%+v, %q, %q: got %q, %v; want %s", o, variables, profile, opt.Region, err, want)
		}
	}
	own := S3Options{Endpoint: "http://own"}
	f(own, "", "region = garage", "garage")
	f(S3Options{}, "ENDPOINT_URL=http://own", "region = garage", "garage")
	f(own, "", "", "us-east-1")
	f(own, "DEFAULT_REGION=a", "broken", "a")
	f(own, "REGION=a -Daws.region=b", "region = garage", "b")
	f(own, "", "broken", "!--s3-region")
	f(S3Options{Region: "a"}, "REGION=b", "region = c", "a")
	f(S3Options{}, "", "endpoint_url = http://own", "us-east-1")
	f(S3Options{}, "", "", "!name the bucket's region")
}

// The server demands a checksum, as a bucket with object lock does.
func TestObjectTakesOneRequest(t *testing.T) {
	server, authority := startS3(t), filepath.Join(t.TempDir(), "ca.pem")
	must.Succeed(t, os.WriteFile(authority, server.Authority(), 0o600))
	s, err := NewStore("S3://bucket//a/b/", S3Options{CAFile: authority})
	must.Succeed(t, err)
	defer s.Close()
	must.Succeed(t, s.Bucket.Put(t.Context(), s.Prefix+"c", objstore.Bytes(make([]byte, 17<<20))))
	if !maps.Equal(server.Calls(), map[objstoretest.Operation]int{objstoretest.PutObject: 1}) || server.Contents().Keys[0] != "a/b/c" {
		t.Errorf("%v, %v", server.Calls(), server.Contents())
	}
}

func TestDirectory(t *testing.T) {
	root := filepath.Join(t.TempDir(), "new", "my store")
	s, err := NewStore("file://"+strings.ReplaceAll(root, " ", "%20"), S3Options{})
	must.Succeed(t, err)
	put := func() error { return s.Bucket.Put(t.Context(), "a/b", objstore.Bytes([]byte("x"))) }
	fails(t, s.CheckExists(), "doesn't exist")
	must.Succeed(t, s.Create())
	must.Succeed(t, put())
	must.Succeed(t, filepath.Walk(root, func(path string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode()&0o077 != 0 {
			t.Errorf("%s has mode %v", path, info.Mode())
		}
		return err
	}))

	// The file system vanishes. Below it there is nothing, a mount point, or another store.
	must.Succeed(t, os.Rename(root, root+".away"))
	fails(t, put(), "has vanished")
	must.Succeed(t, os.Mkdir(root, 0o700))
	fails(t, put(), "has vanished")
	fails(t, s.CheckExists(), "is empty")
	must.Succeed(t, objstore.NewPrivateDir(root).Create())
	fails(t, put(), "has vanished")
	fails(t, s.Bucket.List(t.Context(), "", nil), "has vanished")

	must.Succeed(t, os.RemoveAll(root))
	must.Succeed(t, os.Rename(root+".away", root))
	must.Succeed(t, put())
}
