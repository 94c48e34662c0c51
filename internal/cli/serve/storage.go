package serve

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/node/format"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// RunStorage implements kafka-storage: format, info, version-mapping, feature-dependencies,
// random-uuid. storage_format.go contains the formatting itself, and storage_scram.go handles SCRAM
// credentials.
func RunStorage(e *tool.Env) int {
	p := storageParser()
	n, err := p.Parse(e, e.Args)
	if err != nil {
		return tool.HandleError(e.Stderr, err)
	}
	switch n.Command {
	case "info":
		var problems bool
		if problems, err = storageInfo(e, n); err == nil && problems {
			return 1
		}
	case "format":
		err = storageFormat(e, n)
	case "version-mapping":
		err = tool.PrintVersionMapping(e, n)
	case "feature-dependencies":
		err = storageFeatureDependencies(e, n)
	case "random-uuid":
		e.Println(client.RandomUUID())
	}
	if err == nil {
		return 0
	}
	var t tool.Terse
	if errors.As(err, &t) {
		e.Errorf("%s", t)
		return 1
	}
	e.Errorf("Exception in thread \"main\" %s", client.JavaLine(err))
	tool.PrintCauses(e, err)
	return 1
}

func storageParser() *tool.ArgParser {
	configArg := tool.Arg{Names: []string{"--config", "-c"}, Meta: "CONFIG", Required: true, Help: "The server's configuration file."}
	p := &tool.ArgParser{Prog: "kafka-storage", Description: "Formats and describes the directories of a node."}
	info := p.Sub("info", "Show the metadata in this node's log directories.")
	info.Add(configArg)
	format := p.Sub("format", "Format the log directories of this node.")
	format.Add(configArg)
	format.Add(tool.Arg{Names: []string{"--cluster-id", "-t"}, Meta: "CLUSTER_ID", Required: true, Help: "The id of the cluster."})
	format.Add(tool.Arg{Names: []string{"--add-scram", "-S"}, Meta: "ADD_SCRAM", Repeat: true,
		Help: "An initial SCRAM credential for the cluster, such as SCRAM-SHA-256=[name=alice,password=alice-secret] or " +
			"SCRAM-SHA-512=[name=alice,iterations=8192,salt=\"N3E=\",saltedpassword=\"YCE=\"]."})
	format.Add(tool.Arg{Names: []string{"--ignore-formatted", "-g"}, Help: "Skip directories that are already formatted."})
	format.Add(tool.Arg{Names: []string{"--release-version", "-r"}, Meta: "RELEASE_VERSION",
		Help: fmt.Sprintf("The release that determines the cluster's initial features, from %s; the default is %s.", metadata.MinVersion, metadata.LatestProductionVersion)})
	format.Add(tool.Arg{Names: []string{"--feature", "-f"}, Meta: "FEATURE", Repeat: true, Help: "The level of a feature, as feature=level."})
	format.Group(false,
		tool.Arg{Names: []string{"--standalone", "-s"}, Help: "Bootstrap a dynamic quorum with this controller as the only voter."},
		tool.Arg{Names: []string{"--no-initial-controllers", "-N"}, Help: "Format for a dynamic quorum without specifying its initial voters."},
		tool.Arg{Names: []string{"--initial-controllers", "-I"}, Meta: "INITIAL_CONTROLLERS",
			Help: "Bootstrap a dynamic quorum with these controllers, as a comma-separated list of id@host:port:directory. Use the same list on every node."})
	mapping := p.Sub("version-mapping", "Show the feature levels that correspond to a metadata.version.")
	mapping.Add(tool.Arg{Names: []string{"--release-version", "-r"}, Meta: "RELEASE_VERSION",
		Help: fmt.Sprintf("The metadata.version, from %s; the default is %s.", metadata.MinVersion, metadata.LatestProductionVersion)})
	dependencies := p.Sub("feature-dependencies", "Show which features a feature level depends on.")
	dependencies.Add(tool.Arg{Names: []string{"--feature", "-f"}, Meta: "FEATURE", Required: true, Repeat: true,
		Help: "The level of a feature, as feature=level. Can be repeated."})
	p.Sub("random-uuid", "Print a random id.")
	return p
}

// storageConfig reads the configuration of the node with the directories to format or inspect.
func storageConfig(path string) (*config.Broker, error) {
	p, err := tool.LoadProperties(path)
	if err != nil {
		return nil, err
	}
	err = p.Resolve(tool.Providers)
	var c *config.Broker
	if err == nil {
		tool.KeepKafkaDirs(p)
		c, err = config.NewBroker(p)
	}
	if err != nil {
		return nil, client.ConfigException(err)
	}
	return c, nil
}

func storageFormat(e *tool.Env, n *tool.Namespace) error {
	c, err := storageConfig(n.Get("config"))
	if err != nil {
		return err
	}
	f := storageFormatter{
		fs: osfs.New(""), now: time.Now(), out: e.Stdout,
		nodeID: c.NodeID, clusterID: n.Get("cluster-id"), writeSnapshot: c.IsController, ignoreFormatted: n.Has("ignore-formatted"),
		unstable: c.UnstableFeatureVersionsEnable(), metadataDir: c.MetadataLogDir, dirs: format.Dirs(c),
		dynamicQuorum: len(c.Voters) == 0, scram: n.All("add-scram"),
	}
	if len(c.ControllerListenerNames) == 0 {
		return tool.Terse("You must specify the name of the initial controller listener.")
	}
	listener := c.ControllerListenerNames[0]
	if r := n.Get("release-version"); r != "" {
		if f.release, err = tool.ParseVersion(r, f.unstable); err != nil {
			return err
		}
	}
	if c.Migrates() {
		f.defaultRelease = metadata.LastZkVersion
		if brokers, ok := c.Static("inter.broker.protocol.version"); ok {
			if f.defaultRelease, err = tool.ParseVersion(strings.TrimSpace(brokers), f.unstable); err != nil {
				return fmt.Errorf("inter.broker.protocol.version: %w", err)
			}
		}
		if v := cmp.Or(f.release, f.defaultRelease); !v.Migratable() {
			return tool.Tersef("A migration from ZooKeeper needs a release version from 3.6 to 3.9, not %v. Use the brokers' inter.broker.protocol.version.", v)
		}
	}
	for _, s := range n.All("feature") {
		l, err := tool.ParseFeatureLevel(s)
		if err != nil {
			return err
		}
		f.features = append(f.features, l)
	}
	if !f.dynamicQuorum && (n.Has("initial-controllers") || n.Has("standalone")) {
		return tool.Terse("You cannot specify controller.quorum.voters and format the node with --initial-controllers or --standalone. " +
			"If you want to use dynamic quorum, please remove controller.quorum.voters and specify controller.quorum.bootstrap.servers instead.")
	}
	switch {
	case n.Has("initial-controllers"):
		if f.voters, err = parseVoters(n.Get("initial-controllers"), listener); err != nil {
			return err
		}
	case n.Has("standalone"):
		if !c.IsController {
			return tool.Terse("You can only use --standalone on a controller.")
		}
		if len(c.AdvertisedController) == 0 {
			return &client.JavaError{Class: "java.lang.RuntimeException", Text: "No controller listeners found."}
		}
		id := client.RandomUUID()
		at := c.AdvertisedController[0]
		f.voters = []metadata.Voter{{ID: c.NodeID, DirectoryID: id,
			Endpoints: []metadata.Endpoint{{Name: at.Listener, Host: at.Host, Port: uint16(at.Port)}}}}
	case f.dynamicQuorum && c.IsController && !n.Has("no-initial-controllers"):
		return tool.Terse("Because controller.quorum.voters is not set on this controller, you must specify one of the following: " +
			"--standalone, --initial-controllers, or --no-initial-controllers.")
	}
	return f.run()
}

func storageFeatureDependencies(e *tool.Env, n *tool.Namespace) error {
	for _, s := range n.All("feature") {
		name, level, ok := strings.Cut(s, "=")
		if !ok || strings.Contains(level, "=") {
			return tool.Tersef("Invalid feature format: %s. Expected format: 'feature=version' (e.g. 'group.version=1')", s)
		}
		l, err := strconv.ParseInt(level, 10, 16)
		if err != nil {
			return tool.Tersef("Invalid version format: %s for feature %s", level, name)
		}
		if name == metadata.MetadataVersionFeature {
			v := metadata.Version(l)
			if !v.Known() {
				return tool.Tersef("Unknown metadata.version %d", l)
			}
			e.Printf("%s=%d (%s) has no dependencies.\n", name, l, v)
			continue
		}
		levels := metadata.LevelsOf(name)
		if len(levels) == 0 {
			return tool.Tersef("Unknown feature: %s", name)
		}
		i := slices.IndexFunc(levels, func(f metadata.FeatureLevel) bool { return int64(f.Level) == l })
		switch {
		case i < 0:
			return tool.Tersef("Feature level %d is not supported for feature %s", l, name)
		case len(levels[i].Dependencies) == 0:
			e.Printf("%s=%d has no dependencies.\n", name, l)
			continue
		}
		e.Printf("%s=%d requires:\n", name, l)
		for _, d := range levels[i].Dependencies {
			if d.Feature == metadata.MetadataVersionFeature {
				e.Printf("    %s=%d (%s)\n", d.Feature, d.Level, metadata.Version(d.Level))
			} else {
				e.Printf("    %s=%d\n", d.Feature, d.Level)
			}
		}
	}
	return nil
}
