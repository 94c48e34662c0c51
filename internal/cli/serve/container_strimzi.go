package serve

import (
	"errors"
	"fmt"
	"os"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/node"
	"github.com/highwater/highwater/internal/node/format"
	"github.com/highwater/highwater/internal/node/strimzipod"
	"github.com/highwater/highwater/internal/vfs/osfs"
)

// runStrimzi runs the node of a pod that Strimzi's operator has made.
func runStrimzi(e *tool.Env, file string) int {
	early := inFormatOf(e, file, nil)
	c, err := ReadConfig(file, nil)
	if err != nil {
		return fatalStart(early, err, file)
	}
	pod := strimzipod.Pod{Dir: strimzipod.ConfigDir, Name: os.Getenv("HOSTNAME"), Cluster: os.Getenv("KAFKA_CLUSTER_NAME"), Data: tool.Providers.Kubernetes}
	agent := &strimzipod.Agent{Broker: c.IsBroker}
	defer agent.Close()
	if _, err = agent.Listen(strimzipod.ProbeAddress, nil); err == nil {
		err = prepareVolumes(early, pod, c, file)
	}
	if err != nil {
		return fatalStart(early, &node.StartError{Text: err.Error(), Err: err}, "")
	}

	secure, err := pod.AgentTLS()
	if err == nil {
		_, err = agent.Listen(strimzipod.OperatorAddress, secure)
	}
	if err != nil {
		early.Log().Line("WARN", "highwater", fmt.Sprintf("Port 8443 stays closed, so the operator may interrupt a long recovery: %v", err))
	}
	run := runOptions{following: agent.Following}
	levels, err := pod.LogLevels()
	if err != nil {
		early.Log().Line("WARN", "highwater", fmt.Sprintf("The levels of spec.kafka.logging don't apply: %v", err))
	}
	for logger, level := range levels {
		run.levels = append(run.levels, client.Property{Key: logger, Value: level})
	}
	e.BecomeService()
	return runNode(e, file, c, run)
}

// prepareVolumes formats new volumes, and moves the metadata log if the operator asks for that.
func prepareVolumes(e *tool.Env, pod strimzipod.Pod, c *config.Broker, file string) error {
	options, err := pod.FormatOptions()
	if err != nil {
		return err
	}
	v := strimzipod.Volumes{
		FS: osfs.New(""), Dirs: format.Dirs(c), MetadataDir: c.MetadataLogDir, Controller: c.IsController,
		Unique: func() [16]byte { return client.RandomUUID() },
		Warn:   func(text string) { e.Log().Line("WARN", "highwater", text) },
	}
	for _, dir := range v.Dirs {
		if err := strimzipod.CheckOwner(dir); err != nil {
			return err
		}
	}
	return v.Prepare(func() error {
		storage := *e
		storage.Name, storage.Args = "kafka-storage", append([]string{"format", "--config", file}, options...)
		if RunStorage(&storage) != 0 {
			return errors.New("the volumes could not be formatted")
		}
		return nil
	})
}
