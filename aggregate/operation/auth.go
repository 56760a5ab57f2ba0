package operation

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

// The values of [Auth.Kind].
const (
	AuthBasic  = "basic"
	AuthOAuth2 = "oauth2"
	AuthSigV4  = "aws_sigv4"
)

// The values of [Auth.Grant].
const (
	GrantClientCredentials = "client_credentials"
	GrantJWTBearer         = "jwt_bearer"
)

// The values of [Auth.ClientAuth].
const (
	ClientAuthBasic = "basic" // send the client credentials in the Authorization header
	// send the client credentials as the form fields `client_id` and `client_secret`
	ClientAuthBody = "body"
)

// Auth describes how a request is authenticated. Only the fields that apply to Kind are set.
type Auth struct {
	Kind string

	// These fields are used when Kind is "basic".
	User Identity
	// name of the secret that holds the password; if unset, an empty password is sent
	Password string

	// These fields are used when Kind is "oauth2".
	Grant    string
	TokenURL string
	Scopes   []string
	// header in which to send the token as is; if empty, it is sent as "Authorization: Bearer
	// TOKEN"
	Header string

	// These fields are used when Grant is "client_credentials".
	ClientID     Identity
	ClientSecret string // name of the secret that holds the OAuth client secret
	ClientAuth   string
	Params       [][2]string // additional form parameters of the token request

	// These fields are used when Grant is "jwt_bearer".
	Issuer   Identity
	Key      string // name of the secret that holds an RSA private key in PEM
	KeyID    string // the JWT's "kid" header (optional)
	Subject  string // the JWT's "sub" claim (optional)
	Audience string // the JWT's "aud" claim; defaults to TokenURL

	// These fields are used when Kind is "aws_sigv4".
	Service, Region string
	AccessKeyID     string // name of the secret that holds the access key ID
	SecretAccessKey string // name of the secret that holds the secret access key
	SessionToken    string // name of the secret that holds the session token (optional)

	// With a web identity, these fields replace the three secrets above.
	RoleARN          string
	WebIdentityToken string // name of the secret that is exchanged for the role's credentials
	STSURL           string // if empty, Amazon's STS in Region is used
}

// An Identity is a user name or client ID, given in the contract either as a literal or as the name
// of a secret.
type Identity struct {
	Literal string
	Secret  string
}

// Value returns the user name or client ID, looking it up with `secret` if necessary. It returns
// false if the identity refers to a secret that is not set.
func (i Identity) Value(secret func(name string) (string, bool)) (string, bool) {
	if i.Secret == "" {
		return i.Literal, true
	}
	return secret(i.Secret)
}

// setsHeader reports whether this authentication method sets the request header with the given
// name.
func (a *Auth) setsHeader(name string) bool {
	names := []string{cmp.Or(a.Header, "Authorization")}
	if a.Kind == AuthSigV4 {
		names = append(names, "X-Amz-Date", "X-Amz-Security-Token")
	}
	return slices.ContainsFunc(names, func(set string) bool { return strings.EqualFold(set, name) })
}

// fetchesOverTLS reports whether this authentication method obtains credentials from an https URL.
func (a *Auth) fetchesOverTLS() bool {
	return strings.HasPrefix(cmp.Or(a.TokenURL, a.STSURL), "https:") || a.RoleARN != "" && a.STSURL == ""
}

func (c *compiler) parseAuth(n *node, l *exprCompiler) *Auth {
	if n.isDisabled() {
		return nil
	}
	if n.shape != objectNode {
		c.errorf(n, "must be a mapping, got %s", n.shape)
		return nil
	}
	out := &Auth{Kind: c.parseEnumValue(c.requiredField(n, "kind"), AuthBasic, AuthOAuth2, AuthSigV4)}
	switch out.Kind {
	case AuthBasic:
		c.parseBasicAuth(out, n, l)
	case AuthOAuth2:
		c.parseOAuth(out, n, l)
	case AuthSigV4:
		c.parseSigV4(out, n, l)
	default:
		return nil
	}
	return out
}

var roleARNPattern = regexp.MustCompile(`^arn:[\w-]+:iam:[\w-]*:[\w-]*:role/[!-~]+$`)

func (c *compiler) parseSigV4(out *Auth, n *node, l *exprCompiler) {
	accessKeys, webIdentityKeys := []string{"access_key_id", "secret_access_key", "session_token"}, []string{"role_arn", "web_identity_token", "sts_url"}
	s := c.parseSection(n, c.withFormat4Keys(append([]string{"kind", "service", "region"}, accessKeys...), webIdentityKeys...)...)
	out.Service, out.Region = c.parseAWSName(s.requireField("service")), c.parseAWSName(s.requireField("region"))
	if !slices.ContainsFunc(webIdentityKeys, func(key string) bool { return s.get(key) != nil }) {
		out.AccessKeyID = c.parseSecretName(s.requireField("access_key_id"), l, checkHeaderValue)
		out.SecretAccessKey = c.parseSecretName(s.requireField("secret_access_key"), l, nil)
		out.SessionToken = c.parseSecretName(s.get("session_token"), l, checkHeaderValue)
		return
	}
	for _, key := range accessKeys {
		if n := s.get(key); n != nil {
			c.errorf(n, "cannot be combined with a web identity; set either access_key_id and secret_access_key, or role_arn and web_identity_token")
		}
	}
	role := s.requireField("role_arn")
	out.RoleARN = c.parseLiteral(role)
	if out.RoleARN != "" && !roleARNPattern.MatchString(out.RoleARN) {
		c.errorf(role, "must be the literal ARN of a role, such as arn:aws:iam::123456789012:role/payments")
	}
	out.WebIdentityToken = c.parseSecretName(s.requireField("web_identity_token"), l, nil)
	out.STSURL = c.parseLiteralURL(s.get("sts_url"))
}

func (c *compiler) parseLiteralURL(n *node) string {
	url := c.parseLiteral(n)
	if url != "" {
		if message := findURLProblem(&template{parts: []templatePart{{literal: url}}}); message != "" {
			c.errorf(n, "%s", message)
		}
	}
	return url
}

func (c *compiler) parseBasicAuth(out *Auth, n *node, l *exprCompiler) {
	s := c.parseSection(n, "kind", "user", "password")
	user := s.requireField("user")
	// Without a password the user name is the credential, so it must be a secret.
	if user != nil && (s.get("password") == nil || secretNameStylePattern.MatchString(user.text) || slices.Contains(l.secrets, user.text)) {
		out.User.Secret = c.parseSecretName(user, l, checkUsername)
	} else {
		out.User.Literal = c.parseLiteral(user)
		if strings.Contains(out.User.Literal, ":") {
			c.errorf(user, "a user name cannot contain a colon")
		}
	}
	out.Password = c.parseSecretName(s.get("password"), l, nil)
}

// reservedOAuthParams lists the token request parameters that a contract cannot set in `params`,
// because effectd derives them from other settings.
var reservedOAuthParams = []string{"grant_type", "scope", "client_id", "client_secret"}

func (c *compiler) parseOAuth(out *Auth, n *node, l *exprCompiler) {
	out.Grant = GrantClientCredentials
	if grant := n.get("grant"); grant != nil {
		out.Grant = c.parseEnumValue(grant, GrantClientCredentials, GrantJWTBearer)
	}
	keys := []string{"kind", "grant", "token_url", "scopes", "header"}
	switch out.Grant {
	case GrantJWTBearer:
		s := c.parseSection(n, append(keys, "issuer", "key", "key_id", "subject", "audience")...)
		out.Issuer = c.parseIdentity(s.requireField("issuer"), l)
		out.Key = c.parseSecretName(s.requireField("key"), l, checkRSAKey)
		out.KeyID, out.Subject = c.parseLiteral(s.get("key_id")), c.parseLiteral(s.get("subject"))
		out.Audience = c.parseLiteral(s.get("audience"))
	case GrantClientCredentials:
		s := c.parseSection(n, append(keys, "client_id", "client_secret", "client_auth", "params")...)
		out.ClientID = c.parseIdentity(s.requireField("client_id"), l)
		out.ClientSecret = c.parseSecretName(s.requireField("client_secret"), l, nil)
		out.ClientAuth = cmp.Or(c.parseEnumValue(s.get("client_auth"), ClientAuthBasic, ClientAuthBody), ClientAuthBasic)
		for _, f := range c.parseMapFields(s.get("params"), maxListItems) {
			if slices.Contains(reservedOAuthParams, f.name) {
				c.errorf(f.value, "this OAuth parameter is reserved, because effectd sets it automatically")
			}
			out.Params = append(out.Params, [2]string{f.name, c.parseLiteral(f.value)})
		}
	}
	out.TokenURL = c.parseLiteralURL(c.requiredField(n, "token_url"))
	if out.Grant == GrantJWTBearer {
		out.Audience = cmp.Or(out.Audience, out.TokenURL)
	}
	out.Scopes = c.parseNameList(n.get("scopes"), maxListItems, oauthScopePattern.MatchString, "a single OAuth scope, without spaces or quotes")
	out.Header = c.parseHeaderName(n.get("header"), &headerNames{})
	if strings.EqualFold(out.Header, "Authorization") {
		out.Header = ""
	}
}

// oauthScopePattern matches a single OAuth scope, as defined by the `scope-token` rule in RFC 6749,
// section 3.3.
var oauthScopePattern = regexp.MustCompile(`^[!#-\[\]-~]+$`)

// parseIdentity parses a user name or client ID. A value that matches the name of a declared secret
// refers to that secret. Any other value is a literal.
func (c *compiler) parseIdentity(n *node, l *exprCompiler) Identity {
	value := c.parseLiteral(n)
	if slices.Contains(l.secrets, value) {
		return Identity{Secret: value}
	}
	if secretNameStylePattern.MatchString(value) && strings.Contains(value, "_") {
		c.warn(n, "this value looks like the name of a secret, but it will be sent literally", "if it is a secret, add its name to the \"secrets\" list")
	}
	return Identity{Literal: value}
}

// parseLiteral parses a string that is used verbatim. It reports an error if the string contains a
// template expression.
func (c *compiler) parseLiteral(n *node) string {
	value := c.parseStringValue(n)
	if strings.Contains(value, "${") {
		c.errorf(n, "this value is used literally and cannot contain a ${…} expression")
		return ""
	}
	return value
}

var awsNamePattern = regexp.MustCompile(`^[A-Za-z0-9._-]+$`)

func (c *compiler) parseAWSName(n *node) string {
	name := c.parseStringValue(n)
	if name != "" && !awsNamePattern.MatchString(name) {
		c.errorf(n, "must be a literal name such as s3 or us-east-1")
	}
	return name
}
