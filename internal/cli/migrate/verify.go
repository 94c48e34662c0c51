package migrate

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/vfs/osfs"
	"github.com/highwater/highwater/internal/zookeeper/rollback"
	"github.com/highwater/highwater/internal/zookeeper/zktree"
)

const aboutVerify = `Compares ZooKeeper with the metadata log in a controller's directory, and lists every difference. Changes nothing.

  highwater migrate verify controller.properties

Run it on that controller's machine. The controller may be running: a difference counts only if it stays for a few seconds.
Exit status: 0 if both sides hold the same metadata, 1 if not, 2 for an error.
`

// Both sides move on a running cluster, and ZooKeeper follows the log within a second.
const (
	readings     = 4
	readingPause = time.Second
)

// comparison is the result of verify.
type comparison struct {
	Equal       bool     `json:"equal"`
	Differences []string `json:"differences"`
	Note        string   `json:"note,omitempty"`
}

func verify(c *command) error {
	if err := c.parse(aboutVerify); err != nil {
		return err
	}
	if err := c.load(); err != nil {
		return err
	}
	image, err := c.existingImage()
	if err != nil {
		return err
	}
	result := comparison{Differences: []string{}}
	connect, _ := c.file.Static("zookeeper.connect")
	done := image.ZkMigration() == metadata.PostMigration
	if done {
		result.Note = "The migration is done, so ZooKeeper is no longer kept up to date."
	} else if image.ZkMigration() != metadata.Migrating {
		result.Note = "The metadata log in " + c.file.MetadataLogDir + " has no copy of ZooKeeper; highwater migrate status says why."
	}
	if result.Note != "" && (!done || connect == "") {
		c.say("%s", result.Note)
		return c.conclude(result, false)
	}
	if err := c.openZooKeeper(); err != nil {
		return err
	}
	control, err := c.readControl()
	if err == nil {
		err = c.checkLocalCluster(control)
	}
	if err != nil {
		return err
	}
	if result.Differences, err = c.lastingDifferences(image); err != nil {
		return err
	}
	result.Equal = len(result.Differences) == 0
	if result.Equal {
		c.say("ZooKeeper and the metadata log hold the same metadata: %s.", summary(image))
	} else {
		c.sayList(tool.Many(len(result.Differences), "difference")+":", result.Differences)
		result.Note = cmp.Or(result.Note, rollback.WhyDifferent(image, control))
	}
	if result.Note != "" {
		c.say("%s", result.Note)
	}
	return c.conclude(result, result.Equal)
}

func (c *command) existingImage() (*metadata.Image, error) {
	image, err := c.localImage()
	if err == nil && image == nil {
		err = fmt.Errorf("%s has no metadata log; run this on the machine of controller %d, after its first start", c.file.MetadataLogDir, c.file.NodeID)
	}
	return image, err
}

// checkLocalCluster returns an error if the file's directory is formatted for another cluster.
func (c *command) checkLocalCluster(control zktree.Control) error {
	meta, err := logfile.ReadMeta(osfs.New(""), c.file.MetadataLogDir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err == nil && meta.ClusterID != control.ClusterID:
		return fmt.Errorf("%s is formatted for the cluster %s, but ZooKeeper has the cluster %s; correct zookeeper.connect in %s, or format an empty directory",
			c.file.MetadataLogDir, meta.ClusterID, control.ClusterID, c.path)
	}
	return err
}

// lastingDifferences returns the differences that all readings have in common.
func (c *command) lastingDifferences(image *metadata.Image) ([]string, error) {
	lasting, err := c.differences(image)
	for n := 1; n < readings && len(lasting) > 0 && err == nil; n++ {
		if err := c.sleep(readingPause); err != nil {
			return nil, err
		}
		if image, err = c.existingImage(); err != nil {
			return nil, err
		}
		var now []string
		now, err = c.differences(image)
		lasting = slices.DeleteFunc(lasting, func(line string) bool {
			_, stays := slices.BinarySearch(now, line)
			return !stays
		})
	}
	return lasting, err
}

// differences compares ZooKeeper with an image once. The lines are sorted.
func (c *command) differences(image *metadata.Image) ([]string, error) {
	contents, passwords, err := c.readContents(zktree.Patterns)
	if err != nil {
		return nil, err
	}
	return rollback.Differences(image, contents, passwords), nil
}

func summary(image *metadata.Image) string {
	return strings.Join([]string{
		tool.Many(image.NumTopics(), "topic"), tool.Many(image.NumPartitions(), "partition"),
		tool.Many(len(slices.Collect(image.Configs())), "config"), tool.Many(len(slices.Collect(image.ClientQuotas())), "quota"),
		tool.Many(len(slices.Collect(image.Scrams())), "SCRAM credential"), tool.Many(len(slices.Collect(image.ACLs())), "ACL"),
		tool.Many(len(slices.Collect(image.DelegationTokens())), "delegation token"),
	}, ", ")
}
