package owner

import (
	"errors"
	"fmt"
	"slices"

	"github.com/effectd/effectd/cmd/effectd/internal/cli"
	"github.com/effectd/effectd/cmd/effectd/internal/clierr"
	"github.com/effectd/effectd/cmd/effectd/internal/connect"
	"github.com/effectd/effectd/cmd/effectd/internal/datadir"
	"github.com/effectd/effectd/cmd/effectd/internal/nodectl"
	"github.com/effectd/effectd/embedded/home"
	"github.com/effectd/effectd/events"
	"github.com/effectd/effectd/events/base/hint"
	"github.com/effectd/effectd/events/nodefile"
	"github.com/effectd/effectd/events/wire"
)

// userArgs holds the arguments that identify a user.
type userArgs struct {
	cli.DataDirFlag
	Name   string `arg:"" help:"Name of the user."`
	Tenant string `default:"main" placeholder:"NAME" help:"Tenant of the user (default: ${default})."`
}

// openWithUserList opens a data directory, which must contain the user list.
func openWithUserList(data string) (*home.Home, error) {
	h, err := home.Open(data, "")
	if err == nil {
		err = h.CheckUserList()
	}
	return h, err
}

// userTokenCmd creates a bearer token for the HTTP API.
type userTokenCmd struct {
	userArgs
	Expires string `placeholder:"30d|TIME" help:"When the token expires, as a duration or a time (default: never). From log format 9, its unsent work expires with it."`
	attributionFlags
}

// Run implements the command.
func (c *userTokenCmd) Run(e *cli.Env) error {
	expiresAt, err := parseExpiry(e, c.Expires)
	if err != nil {
		return err
	}
	if expiresAt != 0 && expiresAt <= events.InstantOf(e.Now()) {
		return clierr.Usage("--expires must be in the future", "specify how long the token is valid, such as 30d")
	}
	h, err := openWithUserList(c.Data)
	if err != nil {
		return err
	}
	u, err := cli.LookupUser(h, events.Tenant(c.Tenant), events.Principal(c.Name))
	if err != nil {
		return err
	}
	token, change := home.NewToken(u, expiresAt)
	if change.Attribution, err = c.attribution(e, h); err != nil {
		return err
	}
	t := change.Token
	if err := h.QueueToken(change); err != nil {
		return err
	}
	known, err := awaitTokenChange(e, h, t.ID, false)
	// On failure, discard the token. It has not been shown to anyone, so it is harmless even if it
	// was already recorded in the log.
	if err != nil {
		_, undone := h.DequeueToken(change)
		return errors.Join(err, undone)
	}
	e.Show(struct {
		Token     string         `json:"token"`
		ID        string         `json:"id"`
		User      events.Actor   `json:"user"`
		ExpiresAt events.Instant `json:"expires_at,omitzero"`
		Known     bool           `json:"known"`
	}{token, t.ID, t.User, t.ExpiresAt, known}, func(*cli.Page) { e.Printf("%s", token) })
	if !e.JSON {
		e.Note("This token authenticates as %s and will not be shown again. To revoke it, run: effectd user remove-token %s %s", t.User, c.formatArgs(), t.ID)
	}
	if !e.JSON && t.ExpiresAt != 0 {
		e.Note("From log format 9, work that this token requests expires with it unless it has been sent, and then needs attention.")
	}
	if !known {
		e.Note("The token takes effect when the node next starts.")
	}
	return nil
}

// formatArgs returns the command-line arguments that identify this user, for use in a suggested
// command.
func (o *userArgs) formatArgs() string {
	if events.Tenant(o.Tenant) != home.DefaultTenant {
		return "--tenant " + hint.Quote(o.Tenant) + " " + hint.Quote(o.Name)
	}
	return hint.Quote(o.Name)
}

// awaitTokenChange asks the running node to load a queued token change, and waits for the result.
// It returns an error if the node refuses the change. The `known` result is false if no node is
// running.
func awaitTokenChange(e *cli.Env, h *home.Home, id string, remove bool) (known bool, err error) {
	// Read the node's status first, so that we can ignore the results of reloads that earlier
	// commands triggered.
	before, _ := connect.Node(h)
	result := func(node nodefile.Info) *nodefile.TokenResult {
		for _, r := range slices.Backward(node.TokenResults) {
			if r.ID == id && r.Remove == remove && (!remove || r.Refusal == nil || r.Reload >= before.Reloads) {
				return &r
			}
		}
		return nil
	}
	node, err := nodectl.RequestChange(e, h, home.Request{})
	switch r := result(node); {
	case r != nil && r.Refusal != nil:
		return true, r.Refusal
	case r != nil:
		return true, nil
	case errors.Is(err, connect.ErrNotRunning):
		return false, nil
	case err == nil:
		err = errors.New("the running node has not reported whether the token change was applied; check the node's log")
	}
	return true, err
}

// userRemoveTokenCmd revokes a bearer token.
type userRemoveTokenCmd struct {
	userArgs
	ID string `arg:"" optional:"" help:"ID of the token, or the token itself. Omit it to list the user's tokens."`
	attributionFlags
}

// Run implements the command.
func (c *userRemoveTokenCmd) Run(e *cli.Env) error {
	h, err := openWithUserList(c.Data)
	if err != nil {
		return err
	}
	who, id := events.ActorOf(events.Tenant(c.Tenant), events.Principal(c.Name)), c.ID
	if _, _, isToken := wire.UserOfToken(id); isToken {
		id = events.TokenID(events.DigestBytes([]byte(id)))
	}
	if id == "" {
		if _, err := cli.LookupUser(h, events.Tenant(c.Tenant), events.Principal(c.Name)); err != nil {
			return err
		}
		return listTokens(e, h, who)
	}
	listThem := "to list the user's tokens, run: effectd user remove-token " + c.formatArgs()
	// Never print or store an invalid argument, because the user may have passed the secret token
	// instead of its ID.
	if len(id) != 16 || !events.ValidDigest(id+id+id+id) {
		return clierr.Hint(errors.New("no such token: a token ID must be 16 hexadecimal characters"), "%s", listThem)
	}
	if home.Unlocked(h.Dir()) == nil { // if a node is running, it checks the ID itself
		if tokens, err := loadUserTokens(e, h, who); err == nil && !slices.ContainsFunc(tokens, func(t events.Token) bool { return t.ID == id }) {
			return clierr.Hint(fmt.Errorf("%s does not have a token with ID %s", who, id), "%s", listThem)
		}
	}
	by, err := c.attribution(e, h)
	if err != nil {
		return err
	}
	if err := h.QueueToken(wire.TokenChange{Token: events.Token{ID: id, User: who}, Remove: true, Attribution: by}); err != nil {
		return err
	}
	known, err := awaitTokenChange(e, h, id, true)
	if errors.As(err, new(*wire.Error)) {
		return clierr.Hint(err, "%s", listThem)
	}
	if err != nil {
		return clierr.Hint(err, "the token may remain valid until the next successful reload; fix the error, then run "+
			"effectd policy apply")
	}
	e.Show(struct {
		Removed string       `json:"removed"`
		User    events.Actor `json:"user"`
		Known   bool         `json:"known"`
	}{id, who, known}, func(p *cli.Page) {
		p.Field("removed", id)
		p.Field("user", string(who))
		p.Field("status", map[bool]string{true: "every node rejects this token",
			false: "takes effect when this node next starts; any other nodes accept the token until then"}[known])
	})
	if !e.JSON {
		c.noteRequests(e, h, id)
	}
	return nil
}

// noteRequests tells what becomes of the requests that were made with a removed token.
func (c *userRemoveTokenCmd) noteRequests(e *cli.Env, h *home.Home, id string) {
	if status, err := askStatus(e, h); err == nil && status.Format < 7 { // only a node of an earlier version sends from such a log
		e.Note("warning: in log format %d, the node keeps retrying this token's requests; revoke those that effectd list --token %s shows",
			status.Format, id+selectOperator(events.Tenant(c.Tenant)))
		return
	}
	list := "effectd list --token " + id + selectOperator(events.Tenant(c.Tenant))
	e.Note("note: the node makes no further attempts for this token's requests, but it still sends a first attempt that it has accepted; "+
		"to find them, run: %s", list)
}

// loadUserTokens returns a user's tokens, including new tokens that are still queued for the node
// to load. If a node is running, the result reflects the state after its last reload.
func loadUserTokens(e *cli.Env, h *home.Home, who events.Actor) ([]events.Token, error) {
	node, err := connect.Node(h)
	tokens := node.Tokens
	if err != nil || home.Unlocked(h.Dir()) == nil {
		logged, err := datadir.LoggedAccess(e.Ctx, h)
		if err != nil {
			return nil, err
		}
		tokens = logged.Tokens()
	}
	basis, err := h.Basis()
	for _, c := range basis.Tokens {
		tokens = slices.DeleteFunc(tokens, func(t events.Token) bool { return t.ID == c.Token.ID })
		if !c.Remove {
			tokens = append(tokens, c.Token)
		}
	}
	return slices.DeleteFunc(tokens, func(t events.Token) bool { return t.User != who }), err
}

func listTokens(e *cli.Env, h *home.Home, who events.Actor) error {
	tokens, err := loadUserTokens(e, h, who)
	switch {
	case err != nil:
		return err
	case e.JSON:
		for _, t := range tokens {
			e.PrintJSON(t)
		}
	case len(tokens) == 0:
		e.Note("%s has no tokens.", who)
	default:
		e.PrintPage(func(p *cli.Page) {
			p.Row("TOKEN", "EXPIRES")
			for _, t := range tokens {
				expires := "never"
				if t.ExpiresAt != 0 {
					expires = cli.FormatTime(t.ExpiresAt, e.Now())
				}
				p.Row(t.ID, expires)
			}
		})
	}
	return nil
}
