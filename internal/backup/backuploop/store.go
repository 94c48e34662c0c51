package backuploop

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/highwater/highwater/internal/objstore"
)

// Store is the place that a URL names.
type Store struct {
	Bucket objstore.Bucket
	Prefix string // empty, or ends with a slash
	root   string // the directory, or "" for S3
}

// ErrNoStore means that the directory of a store is absent or empty.
var ErrNoStore = errors.New("check the path, and that its file system is mounted")

// NewStore checks a URL and its options, without a request to the store. Its errors never quote
// credentials that stand in a URL.
func NewStore(location string, s3 S3Options) (*Store, error) {
	scheme, rest, _ := strings.Cut(strings.TrimSpace(location), ":")
	switch scheme = strings.ToLower(scheme); {
	case scheme == "s3" && strings.HasPrefix(rest, "//"):
		return newS3(rest[2:], s3)
	case scheme == "file" && s3 != S3Options{}:
		return nil, errors.New("the options that begin with --s3- need a store that begins with s3://")
	case scheme == "file":
		return newDirectory(rest)
	case filepath.IsAbs(location):
		return nil, fmt.Errorf("--store needs a URL: write file://%s", location)
	}
	return nil, errors.New("--store must be file:///DIRECTORY or s3://BUCKET/PREFIX; name a server other than AWS with --s3-endpoint")
}

// newDirectory takes what follows "file:".
func newDirectory(path string) (*Store, error) {
	path = strings.TrimPrefix(strings.TrimPrefix(path, "//localhost"), "//")
	if !filepath.IsAbs(path) {
		return nil, errors.New("--store needs three slashes and an absolute path, as in file:///mnt/backup")
	}
	if decoded, err := url.PathUnescape(path); err == nil {
		path = decoded
	}
	path = filepath.Clean(path)
	if path == "/" {
		return nil, errors.New("--store names no directory after file:///")
	}
	return &Store{Bucket: objstore.NewPrivateDir(path), root: path}, nil
}

// CheckExists returns ErrNoStore for a directory that is absent or empty. A missing bucket shows at
// its first request.
func (s *Store) CheckExists() error {
	if s.root == "" {
		return nil
	}
	switch entries, err := os.ReadDir(s.root); {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%s doesn't exist: %w", s.root, ErrNoStore)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("%w; a store's files are private to the user of highwater backup run", err)
	case err == nil && len(entries) == 0:
		return fmt.Errorf("%s is empty: %w", s.root, ErrNoStore)
	default:
		return err
	}
}

// Create prepares a directory for a backup. It never creates a bucket.
func (s *Store) Create() error {
	if dir, ok := s.Bucket.(*objstore.Dir); ok {
		return dir.Create()
	}
	return nil
}

// AssumeEmpty lets a dry run list a directory that Create has not made yet.
func (s *Store) AssumeEmpty() { s.Bucket = empty{s.Bucket} }

type empty struct{ objstore.Bucket }

func (empty) List(context.Context, string, func(objstore.Object)) error { return nil }

func (empty) ReadAll(context.Context, string, int64) ([]byte, error) { return nil, objstore.ErrMissing }

// Close closes the connections.
func (s *Store) Close() {
	if s3, ok := s.Bucket.(*objstore.S3); ok {
		_ = s3.Close() // never fails
	}
}
