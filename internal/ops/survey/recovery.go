package survey

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Recovery says what a recovered quorum waits for, or returns nil. An error only means less
// evidence.
func (s Surveyor) Recovery() (lines []string) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker}}
	resp, err := s.Admin.Any("describeConfigs", req)
	if err != nil {
		return nil
	}
	state := map[string]string{}
	for _, r := range resp.(*kmsg.DescribeConfigsResponse).Resources {
		for _, c := range r.Configs {
			if name, ok := strings.CutPrefix(c.Name, "highwater.recovery."); ok && c.Value != nil {
				state[name] = *c.Value
			}
		}
	}
	switch waiting := state["waiting.for"]; {
	case state["leader.epoch"] == "":
		return nil
	case waiting == "":
		return []string{fmt.Sprintf("The quorum was recovered. Partitions that had replicas only on the lost brokers %s have no leader.", state["lost.brokers"])}
	default:
		return []string{
			fmt.Sprintf("The recovered quorum waits for the logs of these brokers: %s. Start them; the active controller's log has the reasons.", waiting),
			"Don't hold an unclean election. If the data of one is lost, put its id in place of ID:",
			fmt.Sprintf("  kafka-configs.sh --bootstrap-server … --alter --entity-type brokers --entity-default --add-config 'highwater.recovery.lost.brokers=[%s]'",
				strings.TrimPrefix(state["lost.brokers"]+",ID", ",")),
		}
	}
}
