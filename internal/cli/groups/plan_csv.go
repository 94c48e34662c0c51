package groups

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/config"
	"github.com/highwater/highwater/internal/kafka"
)

// This file reads the offsets of --from-file, as the tools export them and as editors and
// spreadsheets save them. It refuses the whole file if the meaning of one line is in doubt.

// planRow is one line of a reset plan.
type planRow struct {
	line  int
	group string
	kafka.TopicPartition
	offset int64
}

// offsetColumns contains the positions of the fields in a line. group is -1 if there is none.
type offsetColumns struct {
	group, topic, partition, offset int
	count                           int
	line                            int // that has decided this
}

// ignoredLine matches Excel's note about the separator, and what --export prints between its rows.
var ignoredLine = regexp.MustCompile(`^"?sep=.?"?$|^Warn: Partition \d+ from topic `)

// spreadsheetError matches what a spreadsheet saves for a formula that failed, such as #REF!.
var spreadsheetError = regexp.MustCompile(`^#([A-Z/0]+[!?]|N/?[ADV])$`)

// splitThousands matches the last fields of topic,partition,offset if the offset has a comma.
var splitThousands = regexp.MustCompile(`^\d+,\d{1,3},\d{3}$`)

// parseOffsetRows parses a reset plan. groups are the values of --group.
func parseOffsetRows(path string, data []byte, groups []string) (rows []planRow, err error) {
	text, err := config.DecodeText(data)
	if err != nil {
		return nil, fmt.Errorf("%s, %w", path, err)
	}
	type place struct {
		group string
		kafka.TopicPartition
	}
	var columns offsetColumns
	var title error // about a line that is only allowed above a header
	seen := map[place]planRow{}
	for i, line := range strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(text)), "\n") {
		line = strings.TrimFunc(config.UTF8OrLatin1(line), func(r rune) bool { return r != '\t' && invisible(r) })
		fields, separated, err := splitRow(line)
		comment := strings.HasPrefix(strings.TrimSpace(line), "#") && (len(fields) < 4 || !slices.Contains(groups, fields[0])) &&
			(len(fields) < 3 || !spreadsheetError.MatchString(fields[0]))
		if comment || (err == nil && len(fields) == 0) || ignoredLine.MatchString(line) {
			continue
		}
		if header, ok := parseHeader(fields, i+1); ok {
			columns, title = header, nil
			continue
		}
		if separated && slices.ContainsFunc(fields, func(f string) bool { return tool.PlainName(f) == "partition" }) && !strings.ContainsAny(line, "0123456789") {
			return nil, tool.LineError(path, i+1, errors.New("the header must name topic, partition and offset once each, and may name the group"))
		}
		var row planRow
		if err == nil {
			row, err = columns.parse(fields, i+1, groups)
		}
		switch old, twice := seen[place{row.group, row.TopicPartition}]; {
		case err != nil && !separated && columns.count == 0:
			if title == nil {
				title = tool.LineError(path, i+1, err)
			}
		case title != nil:
			return nil, title
		case err != nil:
			return nil, tool.LineError(path, i+1, err)
		case twice && old.offset != row.offset:
			return nil, tool.LineError(path, i+1, fmt.Errorf("%v gets offset %d here, but %d in line %d; remove one of them", row.TopicPartition, row.offset, old.offset, old.line))
		case !twice:
			seen[place{row.group, row.TopicPartition}], rows = row, append(rows, row)
		}
	}
	return rows, title
}

// invisible reports whether r is a blank, a control character, or a mark such as a byte order mark.
func invisible(r rune) bool { return unicode.IsSpace(r) || unicode.In(r, unicode.Cc, unicode.Cf) }

// splitRow returns the fields of a line, without empty ones at its ends. separated is false if only
// blanks separate them, as in the table that the tools print.
func splitRow(line string) (fields []string, separated bool, err error) {
	var few []string
	for _, separator := range []string{",", ";", "\t", "|"} {
		if !strings.Contains(line, separator) {
			continue
		}
		f, ferr := csvFields(line, separator)
		for len(f) > 0 && f[0] == "" {
			f = f[1:]
		}
		for len(f) > 0 && f[len(f)-1] == "" {
			f = f[:len(f)-1]
		}
		switch {
		case ferr != nil:
			err = ferr
		case len(f) == 0 || len(f) >= 3:
			return f, true, nil
		case few == nil:
			few = f
		}
	}
	if few != nil {
		return few, false, nil
	}
	return strings.FieldsFunc(line, invisible), false, err
}

// csvFields splits a line into fields and removes the quotes and blanks around them. Unlike
// encoding/csv, it allows blanks after a closing quote, as Kafka does.
func csvFields(line, separator string) (out []string, err error) {
	blank := func(r rune) bool { return invisible(r) && string(r) != separator }
	for more := true; more; {
		line = strings.TrimLeftFunc(line, blank)
		field, quoted := "", strings.HasPrefix(line, `"`)
		for first := true; strings.HasPrefix(line, `"`); first = false {
			if !first {
				field += `"` // two quotes are an escaped quote
			}
			part, rest, closed := strings.Cut(line[1:], `"`)
			if !closed {
				return nil, errors.New("a quote is not closed")
			}
			field, line = field+part, rest
		}
		var last string
		last, line, more = strings.Cut(line, separator)
		last = strings.TrimFunc(last, blank)
		if !quoted {
			field = last
		} else if last != "" {
			return nil, fmt.Errorf("%q follows a closing quote", last)
		}
		out = append(out, field)
	}
	return out, nil
}

// parseHeader returns the columns that a line names. It may name others too, in any order.
func parseHeader(fields []string, line int) (c offsetColumns, ok bool) {
	c = offsetColumns{group: -1, topic: -1, partition: -1, offset: -1, count: len(fields), line: line}
	for i, f := range fields {
		var at *int
		switch name := tool.PlainName(f); name {
		case "group", "groupid", "groupname", "consumergroup":
			at = &c.group
		case "topic", "topicname":
			at = &c.topic
		case "partition", "partitionid":
			at = &c.partition
		case "offset", "newoffset":
			at = &c.offset
		default:
			if strings.Contains(name, "group") {
				return c, false // ignoring this column could give one group the offsets of all
			}
			continue
		}
		if *at >= 0 {
			return c, false
		}
		*at = i
	}
	// An unknown first column of four is probably the group.
	return c, c.topic >= 0 && c.partition >= 0 && c.offset >= 0 && (c.group >= 0 || min(c.topic, c.partition, c.offset) == 0)
}

// parse reads a line. Without a header, the first good line decides the columns of all: in
// orders,0,1,234 the offset has a comma, and orders is no group.
func (c *offsetColumns) parse(fields []string, line int, groups []string) (row planRow, err error) {
	at, n := *c, len(fields)
	switch {
	case at.count == 0 && n == 4 && !slices.Contains(groups, fields[0]) && len(groups) > 0 && splitThousands.MatchString(strings.Join(fields[1:], ",")):
		return row, errors.New("the offset seems to have a comma; write only its digits")
	case at.count == 0 && (n == 3 || n == 4):
		at = offsetColumns{group: n - 4, topic: n - 3, partition: n - 2, offset: n - 1, count: n, line: line}
	case at.count == 0:
		return row, fmt.Errorf("expected topic,partition,offset or group,topic,partition,offset, but found %q", fields)
	case n > at.count || n <= max(at.group, at.topic, at.partition, at.offset):
		return row, fmt.Errorf("expected %d fields as in line %d, but found %q", at.count, at.line, fields)
	}
	row.line, row.Topic = line, strings.TrimFunc(fields[at.topic], invisible)
	switch {
	case at.group >= 0:
		row.group = fields[at.group]
		if row.group == "" {
			return row, errors.New("the group is empty")
		}
		if spreadsheetError.MatchString(row.group) && !slices.Contains(groups, row.group) {
			return row, fmt.Errorf("%q is not the name of a group", row.group)
		}
	case len(groups) == 1:
		row.group = groups[0]
	default:
		return row, errors.New("the line names no group; write group,topic,partition,offset, or give exactly one --group")
	}
	if kafka.CheckTopicName(row.Topic) != "" {
		return row, fmt.Errorf("%q is not the name of a topic", row.Topic)
	}
	partition, err := wholeNumber("partition", fields[at.partition], 32)
	if err != nil {
		return row, err
	}
	row.Partition = int32(partition)
	if row.offset, err = wholeNumber("offset", fields[at.offset], 64); err == nil {
		*c = at
	}
	return row, err
}

// wholeNumber parses a number that is not negative. It accepts 5.0 and 5.00, but not 5.000, which
// means five thousand in many countries.
func wholeNumber(what, text string, bits int) (int64, error) {
	digits := strings.TrimFunc(text, invisible)
	if whole, zeros, _ := strings.Cut(digits, "."); zeros == "0" || zeros == "00" {
		digits = whole
	}
	n, err := strconv.ParseInt(digits, 10, bits)
	switch {
	case errors.Is(err, strconv.ErrRange):
		return 0, fmt.Errorf("the %s %s is too large", what, text)
	case err != nil:
		return 0, fmt.Errorf("the %s %q is not a number; write only its digits", what, text)
	case n < 0:
		return 0, fmt.Errorf("the %s %d is negative; write the %[1]s itself, or remove the line", what, n)
	}
	return n, nil
}
