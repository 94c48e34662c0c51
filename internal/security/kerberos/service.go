package kerberos

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jcmturner/gofork/encoding/asn1"
	"github.com/jcmturner/gokrb5/v8/asn1tools"
	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana"
	"github.com/jcmturner/gokrb5/v8/iana/asnAppTag"
	"github.com/jcmturner/gokrb5/v8/iana/flags"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/iana/msgtype"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/types"

	"github.com/highwater/highwater/internal/security/principal"
	"github.com/highwater/highwater/internal/security/sasl"
)

// Service accepts the tickets that a KDC has issued for one principal. It never contacts the KDC.
type Service struct {
	login Login
	name  types.PrincipalName
	skew  time.Duration
	rules *principal.KerberosRules

	mu sync.Mutex // guards the fields below
	// seen holds the hashes of the authenticators from the current period and the one before. A
	// period is as long as an authenticator can be valid.
	seen      [2]map[[sha256.Size]byte]bool
	periodEnd time.Time
}

// NewService returns the service for a login with a keytab. rules is the value of
// sasl.kerberos.principal.to.local.rules.
func NewService(l Login, rules []string) (*Service, error) {
	conf, err := l.config()
	if err != nil {
		return nil, err
	}
	name, realm := types.ParseSPNString(l.Principal)
	if _, err := l.keys(realm); err != nil {
		return nil, err
	}
	s := &Service{login: l, name: name, skew: conf.LibDefaults.Clockskew}
	if s.rules, err = principal.ParseKerberosRules(conf.LibDefaults.DefaultRealm, rules); err != nil {
		return nil, fmt.Errorf("sasl.kerberos.principal.to.local.rules: %w", err)
	}
	return s, nil
}

// Begin returns the exchange of a new login.
func (s *Service) Begin() sasl.Exchange { return &exchange{service: s} }

// verify decrypts and checks a request. It tries all keys of the ticket's type, because the version
// in the keytab may differ from the KDC's.
func (s *Service) verify(req *messages.APReq) error {
	t := &req.Ticket
	keys, err := s.login.keys(t.Realm)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(keys, func(k key) bool { return k.KeyType == t.EncPart.EType && t.Decrypt(k.EncryptionKey) == nil })
	if i < 0 {
		return fmt.Errorf("no key decrypts it (version %d, encryption type %d)", t.EncPart.KVNO, t.EncPart.EType)
	}
	// Like Kafka, ignore the addresses in a ticket. Verify insists on one of them.
	var address types.HostAddress
	if len(t.DecryptedEncPart.CAddr) > 0 {
		address = t.DecryptedEncPart.CAddr[0]
	}
	if ok, err := req.Verify(keytabOf(s.name, t.Realm, t.EncPart.KVNO, keys[i]), s.skew, address, &s.name); !ok {
		return cmp.Or(err, errMalformed)
	}
	return nil
}

// firstUse records an authenticator and reports whether it is new.
func (s *Service) firstUse(now time.Time, authenticator []byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	// Authenticators expire by the wall clock. If it was set back, they stay valid for longer.
	if now.After(s.periodEnd) && now.Round(0).After(s.periodEnd) {
		s.seen[0], s.seen[1], s.periodEnd = map[[sha256.Size]byte]bool{}, s.seen[0], now.Add(2*s.skew)
	}
	hash := sha256.Sum256(authenticator)
	used := s.seen[0][hash] || s.seen[1][hash]
	s.seen[0][hash] = true
	return !used
}

// exchange is one login. It has these steps:
//
//  1. The client sends its ticket. If it asks for mutual authentication, the service proves that it
//     could read the ticket, and the client sends an empty message.
//  2. The service offers security layers in a signed message. Like Kafka, it offers only "none".
//  3. The client confirms this in a signed message.
type exchange struct {
	service  *Service
	identity *sasl.Identity // set once the ticket is accepted
	key      types.EncryptionKey
	sequence int64
	offered  bool
}

// A context token begins with the OID of Kerberos 5 and the token's type (RFC 4121, section 4.1).
const (
	mechanismOID = "\x06\x09\x2a\x86\x48\x86\xf7\x12\x01\x02\x02"
	requestToken = mechanismOID + "\x01\x00"
	replyToken   = mechanismOID + "\x02\x00"
)

const noSecurityLayer = 1

var errMalformed = errors.New("the message is not a valid Kerberos 5 token")

func (e *exchange) Step(now time.Time, message []byte) (reply []byte, id *sasl.Identity, err error) {
	defer func() {
		if recover() != nil { // gokrb5 doesn't check the lengths of ciphertexts and bit strings
			reply, id, err = nil, nil, errMalformed
		}
	}()
	switch {
	case e.identity == nil:
		reply, err = e.accept(now, bytes.Clone(message))
	case !e.offered:
		reply, err = e.offer()
	default:
		if err = e.confirm(message); err == nil {
			id = e.identity
		}
	}
	return reply, id, err
}

func (e *exchange) accept(now time.Time, message []byte) ([]byte, error) {
	var outer asn1.RawValue
	var req messages.APReq
	_, err := asn1.Unmarshal(message, &outer)
	if inner, ok := bytes.CutPrefix(outer.Bytes, []byte(requestToken)); err != nil || !ok || req.Unmarshal(inner) != nil {
		return nil, errMalformed
	}
	s := e.service
	if err := s.verify(&req); err != nil {
		return nil, fmt.Errorf("the ticket for %.200q is invalid; check the clocks, and that %s has the current key of %s: %.400v",
			req.Ticket.SName.PrincipalNameString(), s.login.Keytab, s.login.Principal, err)
	}
	if !s.firstUse(now, req.EncryptedAuthenticator.Cipher) {
		return nil, errors.New("the message is a replay of an earlier login")
	}
	// The name must come from the ticket. The client could put any realm into the authenticator.
	ticket := &req.Ticket.DecryptedEncPart
	user, err := s.rules.User(ticket.CName.NameString, ticket.CRealm)
	if err != nil {
		return nil, err
	}
	e.key, e.sequence = ticket.Key, req.Authenticator.SeqNumber
	if len(req.Authenticator.SubKey.KeyValue) > 0 {
		e.key = req.Authenticator.SubKey
	}
	if t := e.key.KeyType; !isAES(t) {
		return nil, fmt.Errorf("the session key has encryption type %d; enable AES for %s at the KDC", t, s.login.Principal)
	}
	e.identity = &sasl.Identity{Principal: "User:" + user}
	if req.APOptions.At(flags.APOptionMutualRequired) == 1 {
		return e.prove(&req)
	}
	return e.offer()
}

// prove returns the AP-REP for a request (RFC 4120, section 3.2.4).
func (e *exchange) prove(req *messages.APReq) ([]byte, error) {
	plain, err := asn1.Marshal(messages.EncAPRepPart{CTime: req.Authenticator.CTime, Cusec: req.Authenticator.Cusec, SequenceNumber: e.sequence})
	if err != nil {
		return nil, err
	}
	sealed, err := crypto.GetEncryptedData(asn1tools.AddASNAppTag(plain, asnAppTag.EncAPRepPart), req.Ticket.DecryptedEncPart.Key, keyusage.AP_REP_ENCPART, 0)
	if err != nil {
		return nil, err
	}
	reply, err := asn1.Marshal(messages.APRep{PVNO: iana.PVNO, MsgType: msgtype.KRB_AP_REP, EncPart: sealed})
	if err != nil {
		return nil, err
	}
	return asn1tools.AddASNAppTag(append([]byte(replyToken), asn1tools.AddASNAppTag(reply, asnAppTag.APREP)...), 0), nil
}

func (e *exchange) offer() ([]byte, error) {
	const fromAcceptor = 1
	token := gssapi.WrapToken{Flags: fromAcceptor, SndSeqNum: uint64(uint32(e.sequence)), Payload: []byte{noSecurityLayer, 0, 0, 0}}
	if err := token.SetCheckSum(e.key, keyusage.GSSAPI_ACCEPTOR_SEAL); err != nil {
		return nil, err
	}
	token.EC, e.offered = uint16(len(token.CheckSum)), true
	return token.Marshal()
}

// confirm checks the client's last message. Like Kafka, it ignores the authorization ID in it.
func (e *exchange) confirm(message []byte) error {
	var token gssapi.WrapToken
	if token.Unmarshal(message, false) != nil || len(token.Payload) < 4 {
		return errMalformed
	}
	// Windows rotates the bytes after the header (RFC 4121, section 4.2.5).
	body := message[gssapi.HdrLen:]
	by := int(token.RRC) % len(body)
	body = slices.Concat(body[by:], body[:by])
	token.Payload, token.CheckSum = body[:len(token.Payload)], body[len(token.Payload):]
	if ok, _ := token.Verify(e.key, keyusage.GSSAPI_INITIATOR_SEAL); !ok {
		return errors.New("the last message has a wrong signature")
	}
	if token.Payload[0] != noSecurityLayer {
		return errors.New("the client wants a SASL security layer; use SASL_SSL for encryption")
	}
	return nil
}
