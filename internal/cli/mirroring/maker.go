package mirroring

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"runtime/debug"
	"slices"
	"strings"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
	"github.com/highwater/highwater/internal/mirror"
	"github.com/highwater/highwater/internal/mirror/mirrorloop"
	"github.com/highwater/highwater/internal/observe"
	"github.com/highwater/highwater/internal/observe/logging"
)

// The exit statuses of Kafka's MirrorMaker.
const (
	badArguments = 255 // also after --help
	badConfig    = 2
	startFailed  = 3
)

// RunMaker implements connect-mirror-maker.
func RunMaker(e *tool.Env) int {
	parser := &tool.ArgParser{Prog: "connect-mirror-maker", Description: "Copies topics, group offsets, topic configs and ACLs between clusters. " +
		"highwater config check explains the file, and highwater mirror status shows the progress."}
	parser.Add(tool.Arg{Names: []string{"--clusters"}, Meta: "CLUSTER", Many: true, Help: "Run only the flows into these clusters."})
	parser.Add(tool.Arg{Names: []string{"config"}, Meta: "mm2.properties", Help: "The file that describes the clusters and flows."})
	args, err := parser.Parse(e, e.Args)
	if err != nil {
		tool.HandleError(e.Stderr, err)
		return badArguments
	}
	name, targets := args.Get("config"), args.All("clusters")
	text, err := os.ReadFile(name)
	if err != nil {
		parser.PrintError(e.Stderr, fmt.Sprintf("argument config: Insufficient permissions to read file: '%s'", name))
		return badArguments
	}
	c, report, err := load(name, text)
	if err != nil {
		return stop(e, err)
	}
	for _, alias := range targets {
		if !slices.Contains(c.Clusters, alias) {
			return stop(e, client.IllegalArgument(fmt.Sprintf("--clusters names %s, but %s has only %s.", alias, name, strings.Join(c.Clusters, ", "))))
		}
	}
	e.BecomeService()
	log := logging.Named(logging.New(e.Stdout, e.Flush, logging.NewLoggers(slog.LevelInfo)), logging.Mirror)
	for _, f := range report.Findings {
		level := map[bool]slog.Level{true: slog.LevelInfo, false: slog.LevelWarn}[f.Level == config.LevelAdvice]
		log.Log(e.Context, level, describe(name, f))
	}
	service, err := mirrorloop.New(c, targets, log)
	if err != nil {
		return stop(e, err)
	}
	defer service.Close()
	return runService(e, c, service, log)
}

// stop reports an error in the file as Kafka's MirrorMaker does.
func stop(e *tool.Env, err error) int {
	e.Log().Line("ERROR", "org.apache.kafka.connect.mirror.MirrorMaker", "Stopping due to error", client.JavaLine(client.ConfigException(err)))
	return badConfig
}

// load reads the text of a file. Its error has a line for each of the report's errors.
func load(name string, text []byte) (*mirror.Config, *config.Report, error) {
	p, err := config.ParseProperties(text)
	if err == nil {
		err = p.Resolve(tool.Providers)
	}
	if err != nil {
		return nil, nil, &config.Error{Class: config.ConfigException, Text: fmt.Sprintf("%s: %v", name, err)}
	}
	c, report := mirror.Load(name, p, mirrorloop.Checker{})
	if c != nil {
		return c, report, nil
	}
	if _, ok := p.Get("clusters"); !ok { // scripts know this message
		return nil, nil, &config.Error{Class: config.ConfigException, Text: report.Findings[0].Text}
	}
	var lines []string
	for _, f := range report.Findings {
		if f.Level == config.LevelError {
			lines = append(lines, describe(name, f))
		}
	}
	return nil, nil, &config.Error{Class: config.ConfigException, Text: strings.Join(lines, "\n")}
}

func describe(file string, f config.Finding) string {
	if f.Line > 0 {
		file += fmt.Sprintf(", line %d", f.Line)
	}
	return strings.TrimSpace(file + ": " + f.Text + " " + f.Fix)
}

// runService runs the flows until the process is asked to stop.
func runService(e *tool.Env, c *mirror.Config, service *mirrorloop.Service, log *slog.Logger) int {
	if c.HTTP != nil {
		server, err := observe.Listen(observe.Options{
			HTTP: *c.HTTP, Log: logging.Named(log, logging.HTTP),
			Probes: map[string]observe.Check{
				"/livez":  probe(func() []string { return nil }),
				"/readyz": probe(func() []string { return problems(service.Stats()) }),
			},
			Metrics: func(_ context.Context, w *observe.Writer) { writeMetrics(w, service.Stats()) },
		})
		if err != nil {
			log.Error("could not start", "error", err)
			return startFailed
		}
		defer server.Close()
		log.Info("serving health and metrics", "address", server.Addr())
	}
	if os.Getenv("GOGC") == "" {
		// Each fetch response is garbage a moment later, and little else is in the heap.
		debug.SetGCPercent(150)
	}
	log.Info("started the mirror", "version", kafka.Release, "pid", os.Getpid())
	service.Run(e.Context, c.HTTP != nil)
	log.Info("stopped the mirror")
	if _, signalled := errors.AsType[tool.Signalled](context.Cause(e.Context)); signalled {
		return int(e.Stopped())
	}
	return 0
}

func probe(problems func() []string) observe.Check {
	return func(context.Context, url.Values) (any, bool, error) {
		p := problems()
		return struct {
			OK       bool     `json:"ok"`
			Problems []string `json:"problems,omitempty"`
		}{p == nil, p}, p == nil, nil
	}
}

// problems says why flows don't copy. A probe needs no password, so it shows no names of topics.
func problems(flows []mirrorloop.FlowStats) (out []string) {
	for _, f := range flows {
		if f.Enabled && f.Task == nil {
			out = append(out, fmt.Sprintf("%s has not joined its group on %s; see the log", f.Flow, f.Target))
		} else if f.Problem != nil || f.SourceDown {
			out = append(out, fmt.Sprintf("%s can't copy; see the log", f.Flow))
		}
	}
	return out
}
