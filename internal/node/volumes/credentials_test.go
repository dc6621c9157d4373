package volumes

import (
	"testing"

	"github.com/stretchr/testify/require"
	corev1 "k8s.io/api/core/v1"

	"nodelet.dev/nodelet/internal/pod"
)

func TestProjectedCredentials(t *testing.T) {
	objects := newFakeObjects()
	c := contentPlugin{contentManager(t, objects).host}
	v := volumeOf(t, `projected: {sources: [{clusterTrustBundle: {name: a, path: ca}}, {serviceAccountToken: {path: token, user: 8}},
  {podCertificate: {signerName: a/b, keyType: ED25519, credentialBundlePath: both, keyPath: key, user: 7}}]}`)
	p := testPod([]corev1.Volume{v})
	_, err := c.payload(p, &v)
	require.ErrorIs(t, err, errNotSynced)

	var last *corev1.Secret
	for name := range pod.CredentialProjections(p) {
		last = &corev1.Secret{Data: map[string][]byte{pod.CertificatesKey: []byte("C"), pod.PrivateKeyKey: []byte("K"), pod.TokenKey: []byte("T")}}
		objects.secrets[p.Namespace+"/"+name] = last
	}
	got, err := c.payload(p, &v)
	require.NoError(t, err)
	require.Equal(t, payload{
		"ca": {[]byte("C"), 0o644, 0}, "token": {[]byte("T"), 0o600, 8}, "both": {[]byte("KC"), 0o600, 7}, "key": {[]byte("K"), 0o600, 7},
	}, got)

	last.Annotations = map[string]string{pod.VolumeProblemAnnotation: "the signer refused"}
	_, err = c.payload(p, &v)
	require.EqualError(t, err, `cannot set up volume "v": the signer refused`)
}

func TestUncachedOptionalSecretWaitsForAPIServer(t *testing.T) {
	objects := newFakeObjects()
	objects.secrets["n/"+pod.UncachedSecretPrefix+"key"] = &corev1.Secret{}
	v := volumeOf(t, `secret: {secretName: key, optional: true}`)
	_, err := contentPlugin{contentManager(t, objects).host}.payload(testPod(nil), &v)
	require.ErrorIs(t, err, errNotSynced)
}
