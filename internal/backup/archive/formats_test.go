package archive

import (
	"fmt"
	"testing"

	"github.com/highwater/highwater/internal/backup"
	"github.com/highwater/highwater/internal/testkit/pin"
)

func TestFormats(t *testing.T) {
	pin.Check(t, pin.Formats{
		"index":             pin.JSON[index](),
		"kinds of lacks":    pin.Text(fmt.Sprint([]backup.LackKind{backup.Behind, backup.Expired, backup.Denied, backup.Torn, backup.Omitted})),
		"kinds of drops":    pin.Text(fmt.Sprint(backup.Forked, " ", backup.Deleted, " ", "dropped")), // the last is in states of format 1,
		"layer":             pin.JSON[layer](),
		"row of a table":    pin.JSON[row](),
		"names of format 2": pin.Text(fmt.Sprint(lists, " ", marks, " ", fenceID, " ", fenceOrigin, " ", StoppedByLoss)),
		"thinning":          pin.Text(fmt.Sprint(thinnings, " ", thinningName)),
		"unreadable topics": pin.Text(backup.TopicsUnreadable),
		"kinds of access":   pin.Text(fmt.Sprint([]backup.Access{backup.AccessUnknown, backup.AccessOpen, backup.AccessByACLs})),
	})
}
