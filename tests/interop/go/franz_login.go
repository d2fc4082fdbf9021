package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"net/http"
	"net/url"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// TLS and SASL, from settings with librdkafka's names.
func (f franz) login() []kgo.Opt {
	ca, secured := f.settings["ssl.ca.location"]
	if !secured {
		return nil
	}
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(ca)))
	if own, given := f.settings["ssl.certificate.location"]; given {
		config.Certificates = []tls.Certificate{must(tls.LoadX509KeyPair(own, f.settings["ssl.key.location"]))}
		return []kgo.Opt{kgo.DialTLSConfig(config)}
	}
	user, password := f.settings["sasl.username"], f.settings["sasl.password"]
	mechanisms := map[string]sasl.Mechanism{
		"PLAIN":         plain.Auth{User: user, Pass: password}.AsMechanism(),
		"SCRAM-SHA-256": scram.Auth{User: user, Pass: password}.AsSha256Mechanism(),
		"SCRAM-SHA-512": scram.Auth{User: user, Pass: password}.AsSha512Mechanism(),
		"OAUTHBEARER":   oauth.Oauth(f.jwt),
	}
	return []kgo.Opt{kgo.DialTLSConfig(config), kgo.SASL(mechanisms[f.settings["sasl.mechanism"]])}
}

func (f franz) jwt(context.Context) (oauth.Auth, error) {
	endpoint := must(url.Parse(f.settings["sasl.oauthbearer.token.endpoint.url"]))
	endpoint.User = url.UserPassword(f.settings["sasl.oauthbearer.client.id"], f.settings["sasl.oauthbearer.client.secret"])
	response := must(http.PostForm(endpoint.String(), url.Values{"grant_type": {"client_credentials"}}))
	defer response.Body.Close()
	var answer struct {
		Token string `json:"access_token"`
	}
	err := json.NewDecoder(response.Body).Decode(&answer)
	return oauth.Auth{Token: answer.Token}, err
}
