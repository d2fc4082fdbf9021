package main

import (
	"bytes"
	"compress/gzip"
	"crypto/tls"
	"crypto/x509"
	"io"
	"log"
	"os"
	"path/filepath"
)

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

// The lines of a file that is compressed with gzip.
func readLines(path string) [][]byte {
	text := must(io.ReadAll(must(gzip.NewReader(bytes.NewReader(must(os.ReadFile(path)))))))
	return bytes.Split(bytes.TrimSpace(text), []byte{'\n'})
}

func readCertificates(folder string) *tls.Config {
	own := filepath.Join(folder, "client.pem")
	config := tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{must(tls.LoadX509KeyPair(own, own))}}
	config.RootCAs.AppendCertsFromPEM(must(os.ReadFile(filepath.Join(folder, "ca.crt"))))
	return &config
}
