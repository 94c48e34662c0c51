package admin

import (
	"encoding/base64"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/highwater/highwater/internal/cli/tool"
	"github.com/highwater/highwater/internal/client"
	"github.com/highwater/highwater/internal/schema"
)

// tokensTool implements kafka-delegation-tokens.
type tokensTool struct {
	*tool.CommandLine
	admin                                       *client.Admin
	server, commandConfig, owner, renewer, hmac *tool.Option
	lifetime, renewPeriod, expiryPeriod         *tool.Option
}

// RunDelegationTokens implements kafka-delegation-tokens.
func RunDelegationTokens(e *tool.Env) int {
	t := &tokensTool{CommandLine: tool.NewCommandLine(e)}
	return tool.Run(t.run, func(err error) {
		e.Errorf("%s", err.Error())
		tool.PrintTrace(e, err)
	})
}

func (t *tokensTool) run() error {
	action, err := t.chooseAction()
	if err != nil {
		return err
	}
	props, err := t.AdminProps(t.commandConfig, "bootstrap.servers", t.server)
	if err != nil {
		return err
	}
	if t.admin, err = t.Env.NewAdmin(props); err != nil {
		return err
	}
	defer t.admin.Close()
	return action()
}

// chooseAction parses and checks the command line.
func (t *tokensTool) chooseAction() (func() error, error) {
	create := t.Flag("create", "Create a token.").Is(tool.Changes)
	renew := t.Flag("renew", "Extend the validity of a token.").Is(tool.Changes)
	expire := t.Flag("expire", "Set the time at which a token expires.").Is(tool.Changes)
	describe := t.Flag("describe", "Show the tokens that the principals in --owner-principal own or may renew.").Is(tool.Reads)
	t.server = t.Value("bootstrap-server", "servers", "REQUIRED: The servers to connect to.")
	t.commandConfig = t.Value("command-config", "file", "REQUIRED: A file with properties for the AdminClient, including its login.")
	t.owner = t.Optional("owner-principal", "principal", "The token's owner, such as User:alice.")
	t.renewer = t.Optional("renewer-principal", "principal", "Another principal that may renew and expire the token.")
	t.hmac = t.Optional("hmac", "base64", "The token's HMAC.")
	t.lifetime = t.Optional("max-life-time-period", "ms", "The token's lifetime including renewals; -1 means delegation.token.max.lifetime.ms.")
	t.renewPeriod = t.Optional("renew-time-period", "ms", "How long the token remains valid; -1 means delegation.token.expiry.time.ms.")
	t.expiryPeriod = t.Optional("expiry-time-period", "ms", "How long the token remains valid; -1 removes it immediately.")
	if err := t.Parse(); err != nil {
		return nil, err
	}
	if err := t.HelpOrVersion("This tool helps to create, renew, expire, or describe delegation tokens."); err != nil {
		return nil, err
	}
	check := func(action *tool.Option, required []*tool.Option, excluded ...*tool.Option) error {
		if err := t.Require(append([]*tool.Option{t.server, t.commandConfig}, required...)...); err != nil {
			return err
		}
		return t.Exclude(action, excluded...)
	}
	switch {
	case t.CountGiven(create, renew, expire, describe) != 1:
		return nil, t.Usage("Command must include exactly one action: --create, --renew, --expire or --describe")
	case t.Has(create) && len(t.All(t.owner)) > 1:
		return nil, t.Usage("A token has one owner, so --create takes --owner-principal only once")
	case t.Has(create):
		return t.create, check(create, []*tool.Option{t.lifetime}, t.hmac, t.renewPeriod, t.expiryPeriod)
	case t.Has(renew):
		return t.renew, check(renew, []*tool.Option{t.hmac, t.renewPeriod}, t.renewer, t.lifetime, t.expiryPeriod, t.owner)
	case t.Has(expire):
		return t.expire, check(expire, []*tool.Option{t.hmac, t.expiryPeriod}, t.lifetime, t.renewPeriod, t.owner)
	}
	return t.describe, check(describe, nil, t.renewPeriod, t.lifetime, t.hmac, t.expiryPeriod)
}

func (t *tokensTool) create() error {
	renewers, err := principalsOf(t.CommandLine, t.renewer)
	if err != nil {
		return err
	}
	req := kmsg.NewPtrCreateDelegationTokenRequest()
	if req.MaxLifetimeMillis, err = t.period(t.lifetime); err != nil {
		return err
	}
	t.Env.Printf("Calling create token operation with renewers :[%s] , max-life-time-period :%d\n", strings.Join(renewers, ", "), req.MaxLifetimeMillis)
	owners, err := principalsOf(t.CommandLine, t.owner)
	if err != nil {
		return err
	}
	if len(owners) > 0 {
		kind, name, _ := strings.Cut(owners[0], ":")
		req.OwnerPrincipalType, req.OwnerPrincipalName = &kind, &name
	}
	for _, p := range renewers {
		kind, name, _ := strings.Cut(p, ":")
		req.Renewers = append(req.Renewers, kmsg.CreateDelegationTokenRequestRenewer{PrincipalType: kind, PrincipalName: name})
	}
	resp, err := t.send("createDelegationToken", req)
	if err != nil {
		return err
	}
	x := resp.(*kmsg.CreateDelegationTokenResponse)
	t.Env.Printf("Created delegation token with tokenId : %s\n%s", x.TokenID, tokenHeader())
	t.print(&kmsg.DescribeDelegationTokenResponseTokenDetail{
		TokenID: x.TokenID, HMAC: x.HMAC, PrincipalType: x.PrincipalType, PrincipalName: x.PrincipalName,
		TokenRequesterPrincipalType: x.TokenRequesterPrincipalType, TokenRequesterPrincipalName: x.TokenRequesterPrincipalName,
		IssueTimestamp: x.IssueTimestamp, ExpiryTimestamp: x.ExpiryTimestamp, MaxTimestamp: x.MaxTimestamp,
	}, renewers)
	return nil
}

func (t *tokensTool) renew() error {
	hmac, period, err := t.announce("renew", t.renewPeriod)
	if err != nil {
		return err
	}
	resp, err := t.send("renewDelegationToken", &kmsg.RenewDelegationTokenRequest{HMAC: hmac, RenewTimeMillis: period})
	if err == nil {
		t.Env.Println("Completed renew operation. New expiry date :", tokenDate(resp.(*kmsg.RenewDelegationTokenResponse).ExpiryTimestamp))
	}
	return err
}

func (t *tokensTool) expire() error {
	hmac, period, err := t.announce("expire", t.expiryPeriod)
	if err != nil {
		return err
	}
	resp, err := t.send("expireDelegationToken", &kmsg.ExpireDelegationTokenRequest{HMAC: hmac, ExpiryPeriodMillis: period})
	if err == nil {
		t.Env.Println("Completed expire operation. New expiry date :", tokenDate(resp.(*kmsg.ExpireDelegationTokenResponse).ExpiryTimestamp))
	}
	return err
}

// announce prints and returns the arguments of --renew or --expire.
func (t *tokensTool) announce(verb string, option *tool.Option) (hmac []byte, period int64, err error) {
	text, err := t.Get(t.hmac)
	if err != nil {
		return nil, 0, err
	}
	if period, err = t.period(option); err != nil {
		return nil, 0, err
	}
	t.Env.Printf("Calling %s token operation with hmac :%s , %s-time-period :%d\n", verb, text, verb, period)
	if hmac, err = base64.RawStdEncoding.DecodeString(strings.TrimRight(text, "=")); err != nil {
		return nil, 0, client.IllegalArgument("The value of --hmac is not valid base64.")
	}
	return hmac, period, nil
}

func (t *tokensTool) describe() error {
	owners, err := principalsOf(t.CommandLine, t.owner)
	if err != nil {
		return err
	}
	// Without owners, Kafka's tool sends an empty list, which matches no token.
	req := &kmsg.DescribeDelegationTokenRequest{Owners: []kmsg.DescribeDelegationTokenRequestOwner{}}
	for _, p := range owners {
		kind, name, _ := strings.Cut(p, ":")
		req.Owners = append(req.Owners, kmsg.DescribeDelegationTokenRequestOwner{PrincipalType: kind, PrincipalName: name})
	}
	if len(owners) == 0 {
		t.Env.Println("Calling describe token operation for current user.")
	} else {
		t.Env.Printf("Calling describe token operation for owners: [%s]\n", strings.Join(owners, ", "))
	}
	resp, err := t.send("describeDelegationToken", req)
	if err != nil {
		return err
	}
	if len(owners) == 0 {
		t.Env.Hint = "As in Kafka, no tokens are listed without --owner-principal."
	}
	tokens := resp.(*kmsg.DescribeDelegationTokenResponse).TokenDetails
	t.Env.Printf("Total number of tokens : %d%s", len(tokens), tokenHeader())
	for i := range tokens {
		var renewers []string
		for _, r := range tokens[i].Renewers {
			renewers = append(renewers, r.PrincipalType+":"+r.PrincipalName)
		}
		t.print(&tokens[i], renewers)
	}
	return nil
}

func (t *tokensTool) period(o *tool.Option) (int64, error) {
	ms, ok, err := t.Long(o)
	if err == nil && !ok {
		err = client.IllegalArgument("Option " + o.Names[0] + " requires an argument")
	}
	return ms, err
}

func (t *tokensTool) send(call string, req kmsg.Request) (kmsg.Response, error) {
	resp, err := t.admin.Controller(call, req)
	if err != nil {
		return nil, client.ExecutionError(err)
	}
	if err := client.CodeError(schema.ErrorCode(resp), nil); err != nil {
		return nil, client.ExecutionError(err)
	}
	return resp, nil
}

const tokenRow = "\n%-15s %-30s %-15s %-15s %-25s %-15s %-15s %-15s\n"

func tokenHeader() string {
	return fmt.Sprintf(tokenRow, "TOKENID", "HMAC", "OWNER", "REQUESTER", "RENEWERS", "ISSUEDATE", "EXPIRYDATE", "MAXDATE")
}

func (t *tokensTool) print(x *kmsg.DescribeDelegationTokenResponseTokenDetail, renewers []string) {
	t.Env.Printf(tokenRow, x.TokenID, base64.StdEncoding.EncodeToString(x.HMAC), x.PrincipalType+":"+x.PrincipalName,
		x.TokenRequesterPrincipalType+":"+x.TokenRequesterPrincipalName, "["+strings.Join(renewers, ", ")+"]",
		tokenDate(x.IssueTimestamp), tokenDate(x.ExpiryTimestamp), tokenDate(x.MaxTimestamp))
}

func tokenDate(ms int64) string { return time.UnixMilli(ms).Format("2006-01-02T15:04") }
