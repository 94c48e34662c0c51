package serve

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/log/logfile"
	"github.com/highwater/highwater/internal/node/container"
	"github.com/highwater/highwater/internal/node/format"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// ContainerRun is the path of the image's entry point, as in Kafka's image. Compose files and
// scripts refer to it.
const ContainerRun = "/etc/kafka/docker/run"

// containerConfig is the path of the configuration file that the entry point writes.
const containerConfig = "/opt/kafka/config/server.properties"

const containerUsage = `usage: highwater container [NAME=VALUE…]
Writes a node's configuration from the KAFKA_… variables, formats new directories, and runs the node.

  highwater container KAFKA_NUM_PARTITIONS=3

The start scripts of the full image take one step at a time:
  configure FILE   write the configuration
  format FILE      format new directories, and check the cluster id of the others
  launch FILE      run the node, and format it first if it is new
  strimzi FILE     prepare the volumes and run the node, in a pod of Strimzi's operator
  family           print bitnami or apache, depending on the variables
  kafka-ready BROKERS SECONDS [-b SERVERS] [-c FILE]   wait until the cluster has that many brokers`

// RunContainer implements the entry points of the images. The minimal image takes all steps at
// once, with arguments of the form NAME=VALUE that override environment variables. The full image
// has a script for each step, because Testcontainers and compose files add commands between them.
func RunContainer(e *tool.Env) int {
	c := &container.Container{Root: "/", Env: make(map[string]string)}
	step, variables := "", e.Args
	if len(e.Args) > 0 && !strings.Contains(e.Args[0], "=") {
		step, variables, c.Full = e.Args[0], nil, true
	}
	for _, v := range append(os.Environ(), variables...) {
		name, value, ok := strings.Cut(v, "=")
		if !ok {
			return notAVariable(e, v)
		}
		c.Env[name] = value
	}
	file := containerConfig
	if len(e.Args) == 2 && c.Full {
		file = e.Args[1]
	}
	if slices.Contains([]string{"", "configure", "format", "launch"}, step) {
		e = inFormat(e, cmp.Or(c.Env["KAFKA_HIGHWATER_SERVER_LOG_FORMAT"], c.Env["KAFKA_CFG_HIGHWATER_SERVER_LOG_FORMAT"]))
	}
	if step == "" || step == "configure" {
		for _, name := range c.Quoted() {
			e.Log().Line("WARN", "highwater", "The quotes around "+name+" are a part of its value. Remove them: docker run --env-file doesn't.")
		}
	}
	var err error
	switch step {
	case "":
		if err = c.Configure(file); err == nil {
			err = formatContainer(e, c, file, true)
		}
	case "configure":
		err = c.Configure(file)
	case "format":
		err = formatContainer(e, c, file, true)
	case "launch":
		// A script may have formatted the node with an id of its own, as Testcontainers does.
		err = formatContainer(e, c, file, false)
	case "strimzi":
		return runStrimzi(e, file)
	case "family":
		e.Println(map[bool]string{true: "bitnami", false: "apache"}[c.Bitnami()])
	case "kafka-ready":
		err = kafkaReady(e, e.Args[1:])
	case "--help", "-h":
		e.Errorf("%s", containerUsage)
		return 1
	default:
		return notAVariable(e, step)
	}
	if err != nil {
		e.Errorf("%s: %v%s", e.Name, err, remedy(err))
		return 1
	}
	if step != "" && step != "launch" {
		return 0
	}
	if _, err := os.Stat("/mnt/shared/config/log4j2.yaml"); err == nil {
		e.Log().Line("WARN", "highwater", "log4j2.yaml is not read. Set levels with KAFKA_LOG4J_ROOT_LOGLEVEL and KAFKA_LOG4J_LOGGERS.")
	}
	if node, err := storageConfig(file); err == nil { // startNode reports the error
		for _, dir := range format.Dirs(node) {
			if w := c.VolumeWarning(dir); w != "" {
				e.Log().Line("WARN", "highwater", w)
			}
		}
	}
	return startNode(e, file, nil, runOptions{logOptions: logOptions{levels: containerLevels(c.Env)}})
}

// remedy returns a line of advice for an error of the entry point, or "".
func remedy(err error) string {
	switch {
	case errors.Is(err, syscall.EROFS):
		return "\nThe entry point writes the node's configuration there. In a read-only container, mount a tmpfs at that directory."
	case errors.Is(err, fs.ErrPermission):
		return fmt.Sprintf("\nThe container runs as user %d in group %d. Use --user UID:0, with the id of the volume's owner; that is 1001 for Bitnami's image.", os.Getuid(), os.Getgid())
	case strings.Contains(err.Error(), "Invalid cluster.id"):
		return "\nThe volume belongs to another cluster. Set CLUSTER_ID to the id that it has, or use an empty volume."
	}
	return ""
}

func notAVariable(e *tool.Env, arg string) int {
	e.Errorf("%s: %q is not NAME=VALUE. To run one of the image's tools, use it as the command: /opt/kafka/bin/kafka-topics.sh", e.Name, arg)
	return 1
}

// formatContainer formats the node's directories. Like Kafka's image, it leaves a formatted node
// alone. With check, it fails if the directories belong to another cluster.
func formatContainer(e *tool.Env, c *container.Container, file string, check bool) error {
	p, err := tool.LoadProperties(file)
	if err != nil {
		return err
	}
	stored := ""
	if node, err := storageConfig(file); err == nil { // RunStorage reports the error
		for _, dir := range format.Dirs(node) {
			if m, err := logfile.ReadMeta(osfs.New(""), dir); err == nil {
				stored = m.ClusterID
			}
			if w := ownerWarning(filepath.Join(dir, ".lock")); w != "" {
				e.Log().Line("WARN", "highwater", w)
			}
		}
	}
	if stored != "" && !check {
		return nil
	}
	options, err := c.FormatOptions(p.Map(), stored)
	if err != nil {
		return err
	}
	var out bytes.Buffer
	format := *e
	format.Name, format.Args = "kafka-storage", append([]string{"format", "--config", file}, options...)
	format.Stdout, format.Stderr = &out, &out
	failed := RunStorage(&format) != 0 && !strings.Contains(out.String(), "already formatted")
	// The keys of users don't belong in a log, and the other records would hide an error.
	said := strings.Join(slices.DeleteFunc(slices.Collect(strings.Lines(out.String())), func(line string) bool {
		return strings.Contains(line, "UserScramCredentialRecord") || (failed && strings.HasPrefix(line, "Bootstrap metadata:"))
	}), "")
	if failed {
		return errors.New(strings.TrimSpace(said))
	}
	e.Printf("%s", said)
	if stored == "" && slices.Contains(options, container.JoinOption) {
		e.Println("This controller waits for an existing quorum. To begin a new one, set KAFKA_INITIAL_CONTROLLERS and start with an empty volume.")
	}
	return nil
}

// ownerWarning returns a warning if this process can't write to a file or create it, or else "".
// The images have different users, so this is the usual obstacle with a volume of another one.
func ownerWarning(path string) string {
	info, err := os.Stat(path)
	if err != nil && filepath.Dir(path) != path {
		return ownerWarning(filepath.Dir(path))
	}
	if err != nil || !errors.Is(unix.Access(path, unix.W_OK), unix.EACCES) {
		return ""
	}
	owner := info.Sys().(*syscall.Stat_t).Uid
	return fmt.Sprintf("User %d can't write to %s, which belongs to user %d. Change its owner, or run the container with --user %d.", os.Getuid(), path, owner, owner)
}

// containerLevels returns the log levels that the variables set.
func containerLevels(env map[string]string) []client.Property {
	var out []client.Property
	if level := env["KAFKA_LOG4J_ROOT_LOGLEVEL"]; level != "" {
		out = append(out, client.Property{Key: "root", Value: level})
	}
	for s := range strings.SplitSeq(env["KAFKA_LOG4J_LOGGERS"], ",") {
		if name, level, ok := strings.Cut(s, "="); ok {
			out = append(out, client.Property{Key: strings.TrimSpace(name), Value: strings.TrimSpace(level)})
		}
	}
	return out
}
