package clusterview

import (
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/partition/repair"
)

// fullDir explains a log directory that refuses records, or returns "".
func fullDir(subject string, d *kmsg.DescribeLogDirsResponseDir) string {
	resume, full := repair.Full(d)
	if !full {
		return ""
	}
	need := fmt.Sprintf("It has %s free, and needs %s free to accept records again.", SizeText(d.UsableBytes), SizeText(resume))
	if d.UsableBytes >= resume {
		need = fmt.Sprintf("The disk has %s free, so check its quota and its inodes.", SizeText(d.UsableBytes))
	}
	return fmt.Sprintf("%s has a full log directory, which refuses records: %s. %s "+
		"Enlarge the disk, delete a topic, or lower retention.ms of a large topic that isn't tiered. Writes then resume by themselves.", subject, d.Dir, need)
}
