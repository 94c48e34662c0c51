package container

import (
	"cmp"
	"errors"
	"slices"
	"strings"
)

// defaultClusterID is the same as in Kafka's image.
const defaultClusterID = "5L6g3nShT-eMCtK--X86sw"

// JoinOption is the option of kafka-storage for a controller that waits for an existing quorum.
const JoinOption = "--no-initial-controllers"

// FormatOptions returns the options of kafka-storage format for a node with the properties p.
// stored is the cluster id in the node's directories, or "" if they are new.
func (c *Container) FormatOptions(p map[string]string, stored string) (args []string, err error) {
	id := c.Env["CLUSTER_ID"]
	switch {
	case c.Bitnami():
		if stored == "" && slices.Contains([]string{"true", "yes", "1"}, strings.ToLower(c.Env["KAFKA_SKIP_KRAFT_STORAGE_INIT"])) {
			return nil, errors.New("the node's directories are not formatted, and KAFKA_SKIP_KRAFT_STORAGE_INIT is set; " +
				"mount the node's volume, format it with kafka-storage.sh, or remove the variable")
		}
		if err := c.resolveBitnami(); err != nil {
			return nil, err
		}
		if args, err = c.scramUsers(p); err != nil {
			return nil, err
		}
		// Bitnami's image reads these variables only for new directories, and formats added ones.
		id = cmp.Or(stored, c.Env["KAFKA_CLUSTER_ID"], c.Env["KAFKA_KRAFT_CLUSTER_ID"])
		args = append(args, "--ignore-formatted")
	case c.Full:
		id = cmp.Or(id, stored)
	}
	args = append(args, "--cluster-id="+cmp.Or(id, defaultClusterID))
	if !strings.Contains(p["process.roles"], "controller") || p["controller.quorum.voters"] != "" {
		return args, nil
	}
	switch initial := c.Env["KAFKA_INITIAL_CONTROLLERS"]; {
	case stored != "":
		return append(args, JoinOption), nil
	case initial == "standalone":
		return append(args, "--standalone"), nil
	case initial != "":
		return append(args, "--initial-controllers="+initial), nil
	case p["controller.quorum.bootstrap.servers"] != "":
		return append(args, JoinOption), nil
	}
	return nil, errors.New("this controller has no quorum: set KAFKA_CONTROLLER_QUORUM_VOTERS, " +
		"or KAFKA_CONTROLLER_QUORUM_BOOTSTRAP_SERVERS and KAFKA_INITIAL_CONTROLLERS for a dynamic one")
}
