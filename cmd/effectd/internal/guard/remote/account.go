package remote

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json/v2"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"
	"golang.org/x/sync/singleflight"

	"github.com/effectd/effectd/cmd/effectd/internal/filelock"
	"github.com/effectd/effectd/events/base/atomicfile"
)

const requestTimeout = 30 * time.Second

// A renewal states whether a person may be asked to sign in.
type renewal string

const (
	withSignIn    renewal = "sign in"
	withoutSignIn renewal = "refresh"
)

var errSignInNeeded = errors.New("the sign-in has expired; the next call starts a new one")

// An account supplies a server's OAuth tokens. A nil account supplies none.
type account struct {
	Options
	ctx       context.Context
	resource  *url.URL
	file      string
	transport http.RoundTripper

	renewals  singleflight.Group
	busy      sync.RWMutex // held for reading during a renewal
	rejection atomic.Pointer[rejection]
	failure   atomic.Pointer[setupError] // for the next rejection's advice
}

// A rejection is the server's refusal of a token, or of a request without one.
type rejection struct {
	token      string
	challenge  []string
	needsScope bool
}

// A grant is the content of a token file. The zero value means that nobody has signed in.
type grant struct {
	AccessToken  string           `json:"access_token"`
	RefreshToken string           `json:"refresh_token,omitzero"`
	RenewAt      time.Time        `json:"renew_at,omitzero"`
	TokenURL     string           `json:"token_url"`
	ClientID     string           `json:"client_id"`
	ClientSecret string           `json:"client_secret,omitzero"`
	AuthStyle    oauth2.AuthStyle `json:"auth_style"`
	Resource     string           `json:"resource"`
	Scopes       []string         `json:"scopes"`
	Challenge    []string         `json:"challenge"`
}

func (g *grant) setToken(t *oauth2.Token) {
	g.AccessToken, g.RefreshToken, g.RenewAt = t.AccessToken, t.RefreshToken, t.Expiry
	if !t.Expiry.IsZero() {
		g.RenewAt = t.Expiry.Add(-min(time.Until(t.Expiry)/2, time.Minute))
	}
}

func newAccount(ctx context.Context, o Options, u *url.URL) *account {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.DisableKeepAlives = true // a connection may be dead by the next renewal
	key := sha256.Sum256(fmt.Appendf(nil, "%q %q %q %q", o.Name, o.URL, o.Client.ID, o.Client.Scopes))
	return &account{Options: o, ctx: ctx, transport: transport, file: filepath.Join(o.Data, "oauth", fmt.Sprintf("%s-%x.json", u.Hostname(), key[:12])),
		resource: &url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path, RawPath: u.RawPath}}
}

// noteRejection reports whether a response asks for another token, which the next request then gets.
func (a *account) noteRejection(resp *http.Response) bool {
	r := &rejection{token: strings.TrimPrefix(resp.Request.Header.Get("Authorization"), "Bearer "), challenge: resp.Header.Values("WWW-Authenticate")}
	r.needsScope = asksForScope(resp)
	if isRejected := r.needsScope || resp.StatusCode == http.StatusUnauthorized; a == nil || !isRejected {
		return false
	}
	if g, _, _ := a.load(); r.needsScope && r.token == g.AccessToken && slices.Equal(r.challenge, g.Challenge) {
		return false // the user has signed in for these scopes, and did not get them
	}
	a.rejection.Store(r)
	return true
}

// advise returns the next step after a rejection, and whether a new token is likely.
func (a *account) advise() (advice string, isCurable bool) {
	if g, _, _ := a.load(); g.AccessToken != "" {
		return "the next call gets a new token; if that fails too, delete " + a.file + " to sign in again", true
	}
	if failure := a.failure.Swap(nil); failure != nil {
		return failure.Error(), false
	}
	return "the next call tries to sign in", true
}

// load reads the token file, which other guards replace. It also returns the token's rejection, if any.
func (a *account) load() (g grant, r *rejection, isUsable bool) {
	text, _ := os.ReadFile(a.file) // a sign-in replaces a missing or damaged file
	g = decode[grant](text)
	r = a.rejection.Load()
	if r != nil && r.token == g.AccessToken {
		return g, r, false
	}
	return g, nil, g.RenewAt.IsZero() || time.Now().Before(g.RenewAt)
}

// token returns the access token, or "" if the server has not asked for one. A renewal continues
// after ctx has ended.
func (a *account) token(ctx context.Context, how renewal) (string, error) {
	if a == nil {
		return "", nil
	}
	if g, _, isUsable := a.load(); isUsable {
		return g.AccessToken, nil
	}
	if how == withoutSignIn { // another guard may hold the lock for a sign-in
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, stepTimeout)
		defer cancel()
	}
	select {
	case result := <-a.startRenewal(how):
		return result.Val.(string), result.Err
	case <-ctx.Done():
		return "", errors.New("guard is still waiting for a token; if the user must sign in, the link is in the browser or in the MCP client's log for this server; " +
			"with the client closed, effectd guard FILE --only SERVER also signs in")
	}
}

func (a *account) startRenewal(how renewal) <-chan singleflight.Result {
	return a.renewals.DoChan(string(how), func() (any, error) { return a.renew(how) })
}

// renew replaces the token, unless another guard has done so (invariant R4).
func (a *account) renew(how renewal) (string, error) {
	a.busy.RLock()
	defer a.busy.RUnlock()
	if err := a.ctx.Err(); err != nil {
		return "", err
	}
	if err := atomicfile.MkdirAll(filepath.Dir(a.file), 0o700); err != nil {
		return "", err
	}
	unlock, err := filelock.Lock(a.ctx, a.file+".lock")
	if err != nil {
		return "", err
	}
	defer unlock()
	g, r, isUsable := a.load()
	if isUsable {
		return g.AccessToken, nil
	}
	if r != nil && len(r.challenge) > 0 {
		g.Challenge = r.challenge
	}
	err = errSignInNeeded
	if needsScope := r != nil && r.needsScope; g.AccessToken != "" && !needsScope {
		err = a.refresh(&g)
	} else if how == withoutSignIn {
		return g.AccessToken, nil
	}
	if errors.Is(err, errSignInNeeded) && how == withSignIn {
		err = a.signIn(&g)
		a.rejection.CompareAndSwap(r, nil) // the old token stays in use if the user declines more scopes
	}
	if failure, ok := errors.AsType[*setupError](err); ok && g.AccessToken == "" {
		a.failure.Store(failure)
		return "", nil // the server may not use OAuth at all
	}
	if err != nil {
		return "", err
	}
	a.rejection.CompareAndSwap(r, nil) // a provider may issue the same token again
	text, err := json.Marshal(g)
	if err != nil {
		return "", err
	}
	return g.AccessToken, atomicfile.Write(a.file, text, 0o600)
}

// refresh cannot be canceled, because the response has the only copy of a rotated refresh token.
func (a *account) refresh(g *grant) error {
	if g.RefreshToken == "" {
		return errSignInNeeded
	}
	// Unlike oauth2.Config, this type can send the resource parameter, which MCP requires.
	config := clientcredentials.Config{ClientID: g.ClientID, ClientSecret: cmp.Or(a.Client.Secret, g.ClientSecret), TokenURL: g.TokenURL, AuthStyle: g.AuthStyle,
		EndpointParams: url.Values{"grant_type": {"refresh_token"}, "refresh_token": {g.RefreshToken}, "resource": {g.Resource}}}
	client := &http.Client{Transport: a.transport, Timeout: requestTimeout, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	token, err := config.Token(context.WithValue(context.Background(), oauth2.HTTPClient, client))
	if refusal, ok := errors.AsType[*oauth2.RetrieveError](err); ok && refusal.Response.StatusCode < 500 && refusal.Response.StatusCode != http.StatusTooManyRequests {
		return errSignInNeeded
	}
	if err != nil {
		return fmt.Errorf("refresh the token: %s", a.describe(err))
	}
	g.setToken(token)
	return nil
}

// close waits until a refresh has stored its tokens. The account's context must have ended.
func (a *account) close() {
	if a != nil {
		a.busy.Lock()
		defer a.busy.Unlock()
	}
}
