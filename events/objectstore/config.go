package objectstore

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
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

// sessions caches the temporary credentials of each [webIdentity], because a [Bucket] is often
// opened for a single request.
var sessions sync.Map

// renewalMargin is how long before their expiry temporary credentials are replaced.
const renewalMargin = 5 * time.Minute

func (w webIdentity) credentials(ctx context.Context) (aws.Credentials, error) {
	value, _ := sessions.Load(w)
	cached, _ := value.(aws.Credentials)
	if now().Add(renewalMargin).Before(cached.Expires) {
		return cached, nil
	}
	fresh, err := w.assumeRole(ctx)
	switch {
	case err == nil:
		sessions.Store(w, fresh)
		return fresh, nil
	case now().Before(cached.Expires):
		return cached, nil
	}
	return fresh, fmt.Errorf("exchange the token in AWS_WEB_IDENTITY_TOKEN_FILE for credentials: %w", err)
}

// assumeRole reads the token file again for each exchange, because another program renews it.
func (w webIdentity) assumeRole(ctx context.Context) (c aws.Credentials, err error) {
	token, err := os.ReadFile(w.tokenFile)
	if err != nil {
		return c, err
	}
	form := url.Values{"Action": {"AssumeRoleWithWebIdentity"}, "Version": {"2011-06-15"}, "RoleSessionName": {w.session}, "WebIdentityToken": {strings.TrimSpace(string(token))}}
	if w.role != "" {
		form.Set("RoleArn", w.role)
	}
	call, err := http.NewRequestWithContext(ctx, http.MethodPost, w.endpoint+"/", strings.NewReader(form.Encode()))
	if err != nil {
		return c, err
	}
	call.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	got, err := exchange(call)
	if err != nil {
		return c, err
	}
	var reply struct {
		Error       refusal
		Credentials struct {
			AccessKeyID                   string `xml:"AccessKeyId"`
			SecretAccessKey, SessionToken string
			Expiration                    time.Time
		} `xml:"AssumeRoleWithWebIdentityResult>Credentials"`
	}
	err = xml.Unmarshal(got.body, &reply)
	issued := reply.Credentials
	c = aws.Credentials{AccessKeyID: issued.AccessKeyID, SecretAccessKey: issued.SecretAccessKey, SessionToken: issued.SessionToken, Expires: issued.Expiration}
	if err != nil || !c.HasKeys() {
		return c, fmt.Errorf("%s issued no credentials (%s)", w.endpoint, reply.Error.describe(got.status))
	}
	return c, nil
}
