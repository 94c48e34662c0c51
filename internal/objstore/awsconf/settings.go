package awsconf

import (
	"cmp"
	"fmt"
	"os"
	"os/user"
	"strings"

	"github.com/highwater/highwater/internal/config"
)

// setting returns the value of a variable, unless its Java option has one. That is the order of
// AWS's Java client. from names the one that applies.
func setting(name string) (value, from string) {
	if value := option(name); value != "" {
		return value, optionName(name)
	}
	return variable(name), name
}

func value(name string) string {
	v, _ := setting(name)
	return v
}

// variable drops the line break that a Kubernetes secret or a file from Windows may have added.
func variable(name string) string { return strings.TrimSpace(os.Getenv(name)) }

// option returns the value of the Java option that stands for a variable.
func option(name string) string {
	if property := config.AWSProperty(name); property != "" {
		return config.JavaOption(os.Getenv, property)
	}
	return ""
}

func optionName(name string) string { return "-D" + config.AWSProperty(name) }

// checkOptions refuses options for AWS that Java would find, but option doesn't.
func checkOptions() error {
	if misplaced := config.MisplacedAWSOption(os.Getenv); misplaced != "" {
		return fmt.Errorf("%s is not read from that variable; move it to KAFKA_OPTS", misplaced)
	}
	for _, file := range config.JavaOptionFiles(os.Getenv) {
		// Java doesn't start without the file, so a missing one is a leftover.
		if text, err := os.ReadFile(file); err != nil && !os.IsNotExist(err) {
			return fmt.Errorf("a file of Java options may name credentials: %w; let this user read it, or remove its option", err)
		} else if config.HasAWSOption(string(text)) {
			return fmt.Errorf("the -Daws. options in %s are not read; move them to KAFKA_OPTS", file)
		}
	}
	return nil
}

// home returns "" if the user has none. A systemd unit without User= has no HOME.
func home() string {
	if dir := cmp.Or(os.Getenv("HOME"), config.JavaOption(os.Getenv, "user.home")); dir != "" {
		return dir
	}
	if u, err := user.Current(); err == nil {
		return u.HomeDir
	}
	return ""
}

func isTrue(text string) bool { return strings.EqualFold(text, "true") }
