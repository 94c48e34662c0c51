package admin

import "github.com/twmb/franz-go/pkg/kmsg"

// configsReport is the JSON form of kafka-configs --describe, which is a public interface.
type configsReport struct {
	Entities    []entityReport     `json:"entities"`
	Quotas      []quotaReport      `json:"quotas"`
	Credentials []credentialReport `json:"credentials"`
}

type entityReport struct {
	Type    string         `json:"type"`
	Name    string         `json:"name"`
	Configs []configReport `json:"configs"`
}

type configReport struct {
	Name      string  `json:"name"`
	Value     *string `json:"value"` // brokers don't send a sensitive one
	Source    string  `json:"source"`
	Sensitive bool    `json:"sensitive"`
}

type quotaReport struct {
	Entity map[string]*string `json:"entity"` // nil stands for the default
	Values map[string]float64 `json:"values"`
}

type credentialReport struct {
	User       string `json:"user"`
	Mechanism  string `json:"mechanism"`
	Iterations int32  `json:"iterations"`
}

func (r *configsReport) addEntity(kind, name string, entries resourceConfigs) {
	entity := entityReport{Type: kind, Name: name}
	for _, key := range configNames(entries) {
		e := entries[key]
		entity.Configs = append(entity.Configs, configReport{e.name, e.value, e.source.String(), e.sensitive})
	}
	r.Entities = append(r.Entities, entity)
}

func (r *configsReport) addQuota(e kmsg.DescribeClientQuotasResponseEntry) {
	q := quotaReport{map[string]*string{}, map[string]float64{}}
	for _, c := range e.Entity {
		q.Entity[c.Type] = c.Name
	}
	for _, v := range e.Values {
		q.Values[v.Key] = v.Value
	}
	r.Quotas = append(r.Quotas, q)
}
