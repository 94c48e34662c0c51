package maintain

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/maintenance/saved"
)

// findFiles returns the chosen partitions that have saved records below some paths.
func (r *recoverer) findFiles(paths []string) (partitions []*savedPartition, _ error) {
	if len(paths) == 0 {
		return nil, errors.New("name the files, or directories such as those in log.dirs")
	}
	s := fileSearch{found: map[kafka.TopicPartition][]*saved.File{}, seen: map[string]bool{}}
	for _, path := range paths {
		path, err := filepath.Abs(path)
		if err == nil {
			err = s.visit(path)
		}
		if err != nil {
			return nil, err
		}
	}
	var internal []string
	for _, tp := range client.SortedPartitions(s.found) {
		switch {
		case !r.choice.hasPartition(tp):
		case isBrokersTopic(tp.Topic):
			internal = append(internal, tp.Topic)
		default:
			partitions = append(partitions, &savedPartition{TopicPartition: tp, files: s.found[tp]})
		}
	}
	if internal != nil {
		r.Env.Printf("The files of internal topics are left out: %s.\n", strings.Join(slices.Compact(internal), ", "))
	}
	return partitions, nil
}

func isBrokersTopic(name string) bool {
	return kafka.IsInternalTopic(name) || name == kafka.ClusterMetadataTopic || name == kafka.RemoteLogMetadata
}

type fileSearch struct {
	found map[kafka.TopicPartition][]*saved.File
	seen  map[string]bool
}

// visit adds a file, or the files below a directory.
func (s *fileSearch) visit(path string) error {
	info, err := os.Stat(path)
	if err != nil || s.seen[path] {
		return err
	}
	s.seen[path] = true
	if info.IsDir() {
		return s.visitDir(path)
	}
	if !saved.IsFile(info.Name()) || !info.Mode().IsRegular() {
		return fmt.Errorf("%s is not a .diverged or .aside file with its original name", path)
	}
	dir, ok := logfile.ParseDirName(filepath.Base(filepath.Dir(path)))
	if !ok {
		return fmt.Errorf("the partition of %s is unknown; put the file into a directory with its partition's name, such as orders-0", path)
	}
	s.found[dir.Partition] = append(s.found[dir.Partition], &saved.File{Path: path, Size: info.Size()})
	return nil
}

func (s *fileSearch) visitDir(path string) error {
	entries, err := os.ReadDir(path)
	for _, e := range entries {
		isDir := (e.IsDir() && e.Name() != "lost+found") || logfile.IsPartitionLink(e)
		if isDir || saved.IsFile(e.Name()) {
			// A running broker may have removed it.
			if err := logfile.UnlessNotExist(s.visit(filepath.Join(path, e.Name()))); err != nil {
				return err
			}
		}
	}
	return err
}
