package backups

import (
	"fmt"
	"os"

	"github.com/highwater/highwater/internal/maintenance/clusterview"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// spoolShare is how much more space than the file needs must be free. A broker may share the disk.
const spoolShare = 4

// createSpool returns a temporary file without a name, so that not even a kill leaves it behind.
func createSpool(size int64) (*os.File, error) {
	if osfs.InMemory(os.TempDir()) { // its size says nothing about a container's limit
		return nil, fmt.Errorf("%s is in memory", os.TempDir())
	}
	_, free, err := osfs.New(os.TempDir()).Space(".")
	if err != nil {
		return nil, err
	}
	if free/spoolShare < size {
		return nil, fmt.Errorf("%s has less than %s free", os.TempDir(), clusterview.SizeText(spoolShare*size))
	}
	file, err := os.CreateTemp("", "highwater-restore")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(file.Name()); err != nil {
		file.Close()
		return nil, err
	}
	return file, nil
}
