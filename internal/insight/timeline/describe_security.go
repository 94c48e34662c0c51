package timeline

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/metadata"
	"github.com/highwater/highwater/internal/schema"
)

// addSecurity describes the records about ACLs, quotas, credentials and tokens.
func (d *Describer) addSecurity(image *metadata.Image, record schema.Record) {
	switch r := record.(type) {
	case *schema.AccessControlEntryRecord:
		d.emit(Event{Action: CreateACL, Kind: User, Name: r.Principal, Old: None, New: aclText(&metadata.ACL{
			ResourceType: r.ResourceType, ResourceName: r.ResourceName, PatternType: r.PatternType,
			Host: r.Host, Operation: r.Operation, Permission: r.PermissionType,
		})})
	case *schema.RemoveAccessControlEntryRecord:
		if a := image.ACL(r.ID); a != nil {
			d.emit(Event{Action: DeleteACL, Kind: User, Name: a.Principal, Old: aclText(a), New: None})
		}
	case *schema.ClientQuotaRecord:
		d.alterQuota(image, r)
	case *schema.UserScramCredentialRecord:
		d.alterCredential(image, r.Name, metadata.ScramMechanism(r.Mechanism), Hidden)
	case *schema.RemoveUserScramCredentialRecord:
		d.alterCredential(image, r.Name, metadata.ScramMechanism(r.Mechanism), None)
	case *schema.DelegationTokenRecord:
		d.alterToken(image, r.TokenID, r.Owner, timeText(r.ExpirationTimestamp))
	case *schema.RemoveDelegationTokenRecord:
		if t := image.DelegationToken(r.TokenID); t != nil {
			d.alterToken(image, t.ID, t.Owner, None)
		}
	}
}

func aclText(a *metadata.ACL) string {
	return fmt.Sprintf("%v %v on %v %v %s from %s", kmsg.ACLPermissionType(a.Permission), kmsg.ACLOperation(a.Operation),
		kmsg.ACLResourcePatternType(a.PatternType), kmsg.ACLResourceType(a.ResourceType), a.ResourceName, a.Host)
}

func (d *Describer) alterQuota(image *metadata.Image, r *schema.ClientQuotaRecord) {
	var entity []metadata.QuotaEntity
	var names []string
	for _, e := range r.Entity {
		entity = append(entity, metadata.QuotaEntity{Type: e.EntityType, Name: e.EntityName})
		names = append(names, e.EntityType+"="+*cmp.Or(e.EntityName, new("<default>")))
	}
	slices.SortFunc(entity, func(a, b metadata.QuotaEntity) int { return cmp.Compare(a.Type, b.Type) })
	slices.Sort(names)
	was, is := None, None
	if q := image.ClientQuota(entity); q != nil {
		for _, v := range q.Values {
			if v.Key == r.Key {
				was = strconv.FormatFloat(v.Value, 'f', -1, 64)
			}
		}
	}
	if !r.Remove {
		is = strconv.FormatFloat(r.Value, 'f', -1, 64)
	}
	if was != is {
		d.emit(Event{Action: AlterQuota, Kind: Entity, Name: strings.Join(names, ","), Key: r.Key, Old: was, New: is})
	}
}

func (d *Describer) alterCredential(image *metadata.Image, user string, m metadata.ScramMechanism, is string) {
	e := Event{Action: AlterCredential, Kind: User, Name: user, Key: "SCRAM-SHA-256", Old: None, New: is}
	if m == metadata.ScramSHA512 {
		e.Key = "SCRAM-SHA-512"
	}
	if image.Scram(m, user) != nil {
		e.Old = Hidden
	}
	d.emit(e)
}

// alterToken names a token by its ID, as Kafka does. The secret is its HMAC.
func (d *Describer) alterToken(image *metadata.Image, id, owner, expiry string) {
	e := Event{Action: AlterToken, Kind: Token, Name: id, Key: "expiry", Old: None, New: expiry, Detail: "owner " + owner}
	if t := image.DelegationToken(id); t != nil {
		e.Old = timeText(t.Expiration)
	}
	d.emit(e)
}

func timeText(ms int64) string { return time.UnixMilli(ms).UTC().Format(time.RFC3339) }
