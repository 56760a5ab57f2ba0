package objectstore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
	"sync"

	"github.com/aws/aws-sdk-go-v2/aws"

	"github.com/effectd/effectd/events/webidentity"
)

// A config holds the settings from the environment (invariant O1).
type config struct {
	region      string
	endpoint    url.URL
	isAmazon    bool // no endpoint is configured
	credentials func(context.Context) (aws.Credentials, error)
	// credentialVariables names the source of the credentials in error messages.
	credentialVariables string
}

var regionPattern = regexp.MustCompile(`^[A-Za-z0-9_-]+$`)

func readConfig() (c config, err error) {
	c.region = cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION"), "us-east-1")
	if !regionPattern.MatchString(c.region) {
		return c, errors.New("AWS_REGION: expected the name of a region, such as us-east-1")
	}
	if c.endpoint, c.isAmazon, err = findEndpoint("s3", c.region); err != nil {
		return c, err
	}
	static := aws.Credentials{AccessKeyID: os.Getenv("AWS_ACCESS_KEY_ID"), SecretAccessKey: os.Getenv("AWS_SECRET_ACCESS_KEY"), SessionToken: os.Getenv("AWS_SESSION_TOKEN")}
	identity := webIdentity{tokenFile: os.Getenv("AWS_WEB_IDENTITY_TOKEN_FILE"), role: os.Getenv("AWS_ROLE_ARN"), session: cmp.Or(os.Getenv("AWS_ROLE_SESSION_NAME"), "effectd")}
	const staticVariables, identityVariables = "AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", "AWS_WEB_IDENTITY_TOKEN_FILE and AWS_ROLE_ARN"
	switch {
	case static.HasKeys():
		c.credentials, c.credentialVariables = func(context.Context) (aws.Credentials, error) { return static, nil }, staticVariables
	case identity.tokenFile != "":
		sts, _, err := findEndpoint("sts", c.region)
		if err != nil {
			return c, err
		}
		identity.endpoint = sts.String()
		c.credentials, c.credentialVariables = identity.credentials, identityVariables
	default:
		return c, errors.New("there are no credentials; set " + staticVariables + ", or " + identityVariables)
	}
	return c, nil
}

// findEndpoint returns the configured endpoint of a service, or Amazon's if there is none.
func findEndpoint(service, region string) (_ url.URL, isAmazon bool, _ error) {
	for _, variable := range []string{"AWS_ENDPOINT_URL_" + strings.ToUpper(service), "AWS_ENDPOINT_URL"} {
		if text := os.Getenv(variable); text != "" {
			u, err := url.Parse(strings.TrimSuffix(text, "/"))
			if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || u.User != nil || u.RawQuery != "" {
				return url.URL{}, false, fmt.Errorf("%s: expected a URL such as https://s3.example.com", variable)
			}
			return *u, false, nil
		}
	}
	host := service + "." + region + ".amazonaws.com"
	if strings.HasPrefix(region, "cn-") {
		host += ".cn"
	}
	return url.URL{Scheme: "https", Host: host}, true, nil
}

// bucketURL returns the address of a bucket. Amazon prefers the bucket in the host name, but its
// certificates cover only a single label. Other stores expect the bucket in the path.
func (c config) bucketURL(bucket string) url.URL {
	u := c.endpoint
	if c.isAmazon && !strings.ContainsAny(bucket, "._") && bucket == strings.ToLower(bucket) {
		u.Host = bucket + "." + u.Host
	} else {
		u.Path += "/" + bucket
	}
	return u
}

// A webIdentity exchanges a token in a file for temporary credentials.
type webIdentity struct{ endpoint, tokenFile, role, session string }

// roles holds a [webidentity.Role] for each [webIdentity], because a [Bucket] is often opened for a
// single request.
var roles sync.Map

func (w webIdentity) credentials(ctx context.Context) (aws.Credentials, error) {
	role, _ := roles.LoadOrStore(w, webidentity.NewRole(w.role, w.session))
	c, err := role.(*webidentity.Role).Credentials(ctx, webidentity.Exchange{Now: now, Token: w.readToken, Post: w.post})
	if refusal, ok := errors.AsType[*webidentity.Refusal](err); ok && refusal.Message != "" {
		err = fmt.Errorf("%w: %.300s", err, refusal.Message)
	}
	if err != nil {
		return c, fmt.Errorf("exchange the token in AWS_WEB_IDENTITY_TOKEN_FILE for credentials at %s: %w", w.endpoint, err)
	}
	return c, nil
}

// readToken reads the token file again for each exchange, because another program renews it.
func (w webIdentity) readToken() (string, error) {
	token, err := os.ReadFile(w.tokenFile)
	return string(token), err
}

func (w webIdentity) post(ctx context.Context, form []byte) (int, []byte, error) {
	call, err := http.NewRequestWithContext(ctx, http.MethodPost, w.endpoint+"/", bytes.NewReader(form))
	if err != nil {
		return 0, nil, err
	}
	call.Header.Set("Content-Type", webidentity.ContentType)
	got, err := exchange(call)
	return got.status, got.body, err
}
