package backups

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/backup/archive"
	"github.com/highwater/highwater/internal/backup/backuploop"
	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/objstore"
)

// storeOptions has the options that name a store. All commands take all of them, so that a script
// can keep them in one variable.
type storeOptions struct {
	url, keyFile, cluster                             *tool.Option
	parallelism                                       *tool.Option
	endpoint, region, pathStyle, caFile, storageClass *tool.Option
}

func newStoreOptions(c *command) storeOptions {
	return storeOptions{
		url:          c.Value("store", "URL", "REQUIRED: file:///DIRECTORY or s3://BUCKET/PREFIX. Only the user of run can read a directory's files. Credentials come from AWS's variables, profiles or roles."),
		keyFile:      c.Value("encryption-key-file", "file", "The key that encrypts the store: 32 random bytes, raw, in hex or in base64. It may be a pipe. Text may be UTF-8, or UTF-16 with a byte order mark, and may have blanks and # comments."),
		cluster:      c.Value("cluster-id", "id", "The cluster that is backed up, or its promoted standby. Needed only if the store has several."),
		parallelism:  c.Value("parallelism", "number", "How many requests with records go to the store or to the brokers at a time. Each takes up to 16 MB of memory. Twice as many packs are downloaded, and half as many by expire.").Default("8"),
		endpoint:     c.Value("s3-endpoint", "URL", "A server other than AWS. The default is AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL or the profile's."),
		region:       c.Value("s3-region", "name", "The bucket's region. The default is AWS_REGION, AWS_DEFAULT_REGION or the profile's, or else us-east-1 if an endpoint is named."),
		pathStyle:    c.Value("s3-path-style", "true|false", "Name the bucket in the path instead of the host name. The default is what the server takes."),
		caFile:       c.Value("s3-ca-file", "file", "More CAs to trust, in PEM format. The default is AWS_CA_BUNDLE."),
		storageClass: c.Value("s3-storage-class", "class", "The class of new objects, such as STANDARD_IA. Classes that can't be read at once, such as GLACIER, are refused."),
	}
}

// maxParallelism keeps a typing error from taking all memory.
const maxParallelism = 256

// findStore reads the options and their files. It doesn't touch the store.
func (c *command) findStore() (*backuploop.Store, archive.Options, error) {
	w := c.where
	if !c.Has(w.url) {
		return nil, archive.Options{}, errors.New("name the store with --store file:///DIRECTORY or --store s3://BUCKET/PREFIX")
	}
	place, err := backuploop.NewStore(c.text(w.url), backuploop.S3Options{
		Endpoint: c.text(w.endpoint), Region: c.text(w.region), PathStyle: c.text(w.pathStyle),
		CAFile: c.text(w.caFile), StorageClass: c.text(w.storageClass),
	})
	if err != nil {
		return nil, archive.Options{}, err
	}
	c.closers = append(c.closers, place.Close)
	if c.parallelism, _, err = c.Int(w.parallelism); err != nil || c.parallelism < 1 || c.parallelism > maxParallelism {
		return nil, archive.Options{}, fmt.Errorf("--parallelism needs a number from 1 to %d", maxParallelism)
	}
	key, err := valueOf(c, w.keyFile, backuploop.ReadKey)
	return place, archive.Options{Bucket: place.Bucket, Prefix: place.Prefix, Key: key, Runtime: c.runtime, Parallelism: c.parallelism}, err
}

// addDryRun adds --dry-run, with which a command also says where its credentials come from.
func (c *command) addDryRun(help string) *tool.Option {
	c.dryRunOption = c.Flag("dry-run", help)
	return c.dryRunOption
}

// printAccess does nothing unless this is a dry run with a bucket of S3.
func (c *command) printAccess(place *backuploop.Store) error {
	if c.dryRunOption == nil || !c.Has(c.dryRunOption) {
		return nil
	}
	access, err := objstore.AccessOf(c.ctx, place.Bucket)
	if access != nil {
		c.Env.Println(access.String())
	}
	return err
}

// openStore opens a store in which a backup has run.
func (c *command) openStore() error {
	place, options, err := c.findStore()
	if err != nil {
		return err
	}
	if err := place.CheckExists(); err != nil {
		return err
	}
	if err := c.printAccess(place); err != nil {
		return err
	}
	url, wanted := c.text(c.where.url), c.text(c.where.cluster)
	clusters, err := archive.Clusters(c.ctx, options)
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", url, err)
	case len(clusters) == 0:
		return fmt.Errorf("%s has no backup yet; check that highwater backup run has the same --store, and has completed its first point", url)
	case wanted == "" && len(clusters) > 1:
		return fmt.Errorf("%s has the clusters %s; choose one with --cluster-id", url, strings.Join(clusters, ", "))
	case wanted == "":
		wanted = clusters[0]
	case !slices.Contains(clusters, wanted):
		first, err := archive.Succeeded(c.ctx, options, clusters, wanted)
		if first == "" {
			return cmp.Or(err, fmt.Errorf("%s has no backup of cluster %s, but of %s", url, wanted, strings.Join(clusters, ", ")))
		}
		wanted = first
	}
	c.store = archive.Open(options, wanted)
	return nil
}
