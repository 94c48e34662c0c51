package clusterview

import (
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// HeldDeletionsAdvice says how to end the hold that highwater quorum-recover puts on deletions.
var HeldDeletionsAdvice = []string{
	"Retention and compaction are off, because the recovered or restored metadata may be outdated. Check the topics' retention, cleanup.policy and remote.storage.enable, and confirm them before the disks fill up:",
	"  kafka-configs.sh --bootstrap-server … --alter --entity-type brokers --entity-default --delete-config highwater.recovery.hold.deletions",
}

// defaults returns the cluster's dynamic defaults. An error only means less evidence.
func (s Reader) defaults() (configs []kmsg.DescribeConfigsResponseResourceConfig) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	req.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker}}
	resp, err := s.Admin.Any("describeConfigs", req)
	if err != nil {
		return nil
	}
	for _, r := range resp.(*kmsg.DescribeConfigsResponse).Resources {
		configs = append(configs, r.Configs...)
	}
	return configs
}

// Recovery says what a recovered quorum waits for, or returns nil.
func (s Reader) Recovery() (lines []string) {
	state := map[string]string{}
	for _, c := range s.defaults() {
		if name, ok := strings.CutPrefix(c.Name, "highwater.recovery."); ok && c.Value != nil {
			state[name] = *c.Value
		}
	}
	switch waiting := state["waiting.for"]; {
	case state["leader.epoch"] == "":
	case waiting == "":
		lines = []string{"The quorum was recovered. Some partitions have no leader, because none of their replicas has a log. If they were moved to other brokers, start those."}
	default:
		lines = []string{
			fmt.Sprintf("The recovered quorum waits for the logs of these brokers: %s. Start them; the active controller's log has the reasons.", waiting),
			"Don't hold an unclean election. If one of these brokers has lost its data, run this command with its id in place of ID:",
			fmt.Sprintf("  kafka-configs.sh --bootstrap-server … --alter --entity-type brokers --entity-default --add-config 'highwater.recovery.lost.brokers=[%s]'",
				strings.TrimPrefix(state["lost.brokers"]+",ID", ",")),
		}
	}
	if strings.EqualFold(state["hold.deletions"], "true") {
		lines = append(lines, HeldDeletionsAdvice...)
	}
	return lines
}
