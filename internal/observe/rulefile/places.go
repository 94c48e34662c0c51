package rulefile

import (
	"fmt"
	"strings"

	"go.yaml.in/yaml/v3"
)

// places contains the path of each key that protects the port, by its name in lower case.
var places = map[string]string{
	"httpserver": "httpServer", "authentication": "httpServer.authentication",
	"ssl": "httpServer.ssl", "mutualtls": "httpServer.ssl.mutualTLS",
}

// checkPlaces fails if such a key is misplaced or repeated below n, whose keys' paths begin with
// prefix. The agent ignores that key, and opens its port without the protection.
func checkPlaces(n *yaml.Node, prefix string) error {
	if n.Kind != yaml.MappingNode {
		for _, child := range n.Content {
			if err := checkPlaces(child, prefix); err != nil {
				return err
			}
		}
		return nil
	}
	seen := map[string]bool{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		path, place := prefix+key.Value, places[strings.ToLower(key.Value)]
		switch {
		case path == "rules.labels", path == "ssl" && (value.Kind == yaml.ScalarNode || usesRMI(n)):
			continue
		case place == "" && prefix == "" && value.Anchor != "": // an alias puts it in its place
			continue
		case place != "" && path != place:
			return fmt.Errorf("line %d: %s protects nothing; its place is %s", key.Line, key.Value, place)
		case place != "" && seen[path]:
			return fmt.Errorf("line %d: %s is repeated; merge the two", key.Line, key.Value)
		}
		seen[path] = true
		if err := checkPlaces(value, strings.TrimSuffix(path+".", "<<.")); err != nil {
			return err
		}
	}
	return nil
}

// usesRMI reports whether a section ssl at the top of the file is for a connection by RMI.
func usesRMI(top *yaml.Node) (remote bool) {
	for i := 0; i+1 < len(top.Content); i += 2 {
		key, empty := top.Content[i].Value, top.Content[i+1].ShortTag() == "!!null"
		if key == "httpServer" && empty { // its settings have lost their indent
			return false
		}
		remote = remote || ((key == "hostPort" || key == "jmxUrl") && !empty)
	}
	return remote
}
