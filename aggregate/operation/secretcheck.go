package operation

import (
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"
)

// A secretCheck validates the value of a secret, and can use the `secret` callback to look up
// related secrets. Its error message is appended to "secret NAME", so it should read like "is not
// an RSA key". The message never includes the value.
type secretCheck func(value string, secret func(name string) (string, bool)) error

// A secretUse records that a setting refers to a secret and requires its value to have a particular
// format.
type secretUse struct {
	name  string
	at    Fault // position of the setting
	check secretCheck
}

// CheckSecrets validates the secrets that the `auth`, `tls` and `proxy_auth` settings refer to. For
// example, certificates and keys must parse, and a key must match its certificate. Each error
// includes the position of the setting. An unset secret is skipped, because it may be set on
// another node. The result is nil if there are no errors.
func (c *Contract) CheckSecrets(secret func(name string) (string, bool)) Faults {
	report := compiler{file: c.File}
	for _, use := range c.secretUses {
		if value, ok := secret(use.name); ok {
			if err := use.check(value, secret); err != nil {
				report.errorAt(use.at.Line, use.at.Column, use.at.Key, "secret %s %v", use.name, err)
			}
		}
	}
	report.sortFaults()
	return report.faults
}

func checkCertificates(value string, _ func(string) (string, bool)) error {
	count := 0
	for block, rest := pem.Decode([]byte(value)); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		count++
		if _, err := x509.ParseCertificate(block.Bytes); err != nil {
			return fmt.Errorf("contains a certificate (number %d) that cannot be parsed", count)
		}
	}
	switch begun := strings.Count(value, "-----BEGIN CERTIFICATE-----"); {
	case begun == 0:
		return errors.New("does not contain a PEM certificate; the secret must be the PEM text itself, not a file name")
	case begun > count: // pem.Decode skips malformed blocks
		return errors.New("contains a truncated or malformed PEM certificate")
	}
	return nil
}

// newPrivateKeyCheck returns a secretCheck that verifies that a private key matches the certificate
// stored in the secret named certName.
func newPrivateKeyCheck(certName string) secretCheck {
	return func(value string, secret func(string) (string, bool)) error {
		if _, err := parsePrivateKey(value); err != nil {
			return err
		}
		// A missing or unreadable certificate is not reported as a problem with the key.
		if cert, ok := secret(certName); ok && checkCertificates(cert, nil) == nil {
			if _, err := tls.X509KeyPair([]byte(cert), []byte(value)); err != nil {
				return fmt.Errorf("is not the private key for the first certificate in %s", certName)
			}
		}
		return nil
	}
}

func checkRSAKey(value string, _ func(string) (string, bool)) error {
	key, err := parsePrivateKey(value)
	if _, ok := key.(*rsa.PrivateKey); err == nil && !ok {
		return errors.New("is not an RSA key; jwt_bearer requires an RSA key because it signs with RS256")
	}
	return err
}

func parsePrivateKey(value string) (any, error) {
	for block, rest := pem.Decode([]byte(value)); block != nil; block, rest = pem.Decode(rest) {
		if !strings.HasSuffix(block.Type, "PRIVATE KEY") {
			continue
		}
		if key, err := x509.ParsePKCS8PrivateKey(block.Bytes); err == nil {
			return key, nil
		}
		if key, err := x509.ParsePKCS1PrivateKey(block.Bytes); err == nil {
			return key, nil
		}
		if key, err := x509.ParseECPrivateKey(block.Bytes); err == nil {
			return key, nil
		}
		return nil, errors.New("contains a private key that cannot be parsed; use an unencrypted PKCS #8, PKCS #1 or SEC 1 key")
	}
	return nil, errors.New("does not contain a PEM private key; the secret must be the PEM text itself, not a file name")
}

func checkUserPassword(value string, _ func(string) (string, bool)) error {
	if !strings.Contains(value, ":") {
		return errors.New("does not have the form user:password")
	}
	return nil
}

func checkUsername(value string, _ func(string) (string, bool)) error {
	if strings.Contains(value, ":") {
		return errors.New("contains a colon, which is not allowed in a user name")
	}
	return nil
}

func checkHeaderValue(value string, _ func(string) (string, bool)) error {
	_, err := escapeHeaderValue(value)
	return err
}
