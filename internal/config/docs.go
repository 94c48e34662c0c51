package config

import (
	"fmt"
	"slices"
	"strings"
)

// Markdown returns the reference page of the docs, with all tables.
func Markdown() string {
	var w strings.Builder
	w.WriteString("# Configuration\n\nAll properties of Apache Kafka 4.4, and Highwater's own, which start with `highwater.`. This page is generated.\n\n" +
		"Keys without effect are listed separately. They are accepted, validated and described as in Kafka, and a node names them at startup.\n" +
		"A refused key prevents the start, because ignoring it would be unsafe. `highwater config check FILE` explains a file.\n")
	for _, t := range []struct {
		title, intro string
		table        *Table
	}{
		{"Brokers and controllers", "These are set in `server.properties`. The column \"update\" shows how a key can be changed while the node is running: per-broker keys for a single broker, and cluster-wide keys also as the default for all brokers. The others need a restart.", BrokerTable},
		{"Dynamic broker configs", "These can only be set with `kafka-configs --entity-type brokers`.", BrokerQuotaTable},
		{"Topics", "The default applies if neither the topic config nor a corresponding broker key is set.", TopicTable},
		{"Groups", "", GroupTable},
		{"Client metrics", "", ClientMetricsTable},
		{"Quotas of users and clients", "", UserQuotaTable},
		{"Quotas of addresses", "", IPQuotaTable},
	} {
		fmt.Fprintf(&w, "\n## %s\n\n", t.title)
		if t.intro != "" {
			w.WriteString(t.intro + "\n\n")
		}
		var used, ignored []*Key
		for _, k := range t.table.Sorted() {
			switch {
			case k.Internal && !k.Former:
			case k.Effect == NoEffect && builtInPlugins[k.Name] == nil:
				ignored = append(ignored, k)
			default:
				used = append(used, k)
			}
		}
		writeUsedKeys(&w, used, t.table == BrokerTable)
		writeIgnoredKeys(&w, ignored)
	}
	return w.String()
}

func writeUsedKeys(w *strings.Builder, keys []*Key, broker bool) {
	column := "broker key"
	if broker {
		column = "update"
	}
	fmt.Fprintf(w, "| key | type | default | valid | %s | description |\n|---|---|---|---|---|---|\n", column)
	for _, k := range keys {
		var cell []string
		if !broker {
			for _, s := range k.Synonyms {
				cell = append(cell, "`"+s.Name+"`")
			}
		} else if k.Update != ReadOnly {
			cell = append(cell, k.Update.String())
		}
		doc := k.Doc
		if k.Deprecated {
			doc = strings.TrimSpace("Deprecated. " + doc)
		}
		if builtInPlugins[k.Name] != nil && k.Effect != InForce {
			doc += " Other classes: **" + k.Effect.String() + "**."
		} else if k.Why != "" || k.Effect != InForce {
			doc += " (**" + k.Effect.String() + ":** " + k.Why + ")"
		}
		fmt.Fprintf(w, "%s %s | %s |\n", keyCells(k), strings.Join(cell, ", "), doc)
	}
}

// writeIgnoredKeys groups the keys by the reason why they have no effect, and gives each once.
func writeIgnoredKeys(w *strings.Builder, keys []*Key) {
	if len(keys) == 0 {
		return
	}
	slices.SortStableFunc(keys, func(a, b *Key) int { return strings.Compare(a.Why, b.Why) })
	w.WriteString("\n### Without effect\n\n| key | type | default | valid | reason |\n|---|---|---|---|---|\n")
	for i, k := range keys {
		why := k.Why
		if i > 0 && why == keys[i-1].Why {
			why = "likewise"
		}
		fmt.Fprintf(w, "%s %s |\n", keyCells(k), why)
	}
}

// keyCells returns the start of a key's row: its name, type, default and valid values.
func keyCells(k *Key) string {
	def := "`" + k.Default + "`"
	switch {
	case k.Required:
		def = "required"
	case k.Null:
		def = "null"
	case k.Default == "":
		def = `""`
	}
	valid := ""
	if k.Check != nil {
		valid = strings.ReplaceAll(k.Check.String(), "|", "\\|")
	}
	return fmt.Sprintf("| `%s` | %s | %s | %s |", k.Name, strings.ToLower(k.Type.String()), def, valid)
}
