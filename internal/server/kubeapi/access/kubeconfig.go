package access

import (
	"net"
	"strconv"

	clientcmdv1 "k8s.io/client-go/tools/clientcmd/api/v1"
	"k8s.io/klog/v2"
)

// kubeconfig issues a credential. All names include the node's, so that the files of several machines can be merged.
func (srv *Server) kubeconfig(s settings, view bool) (*clientcmdv1.Config, error) {
	user := adminName
	if view {
		user = viewName
	}
	client, err := issueClient(s.Authority, user)
	if err != nil {
		return nil, err
	}
	klog.InfoS("Issued a credential for the Kubernetes API", "user", user, "address", s.Address)
	cluster, name := "nodelet-"+srv.o.NodeName, user+"@"+srv.o.NodeName
	return &clientcmdv1.Config{
		APIVersion: "v1", Kind: "Config", CurrentContext: name,
		Clusters: []clientcmdv1.NamedCluster{{Name: cluster, Cluster: clientcmdv1.Cluster{
			Server:        "https://" + net.JoinHostPort(srv.host(s), strconv.Itoa(int(s.Address.Port()))),
			TLSServerName: serverName, CertificateAuthorityData: s.Authority.Certificate,
		}}},
		AuthInfos: []clientcmdv1.NamedAuthInfo{{Name: name, AuthInfo: clientcmdv1.AuthInfo{
			ClientCertificateData: client.Certificate, ClientKeyData: client.Key,
		}}},
		Contexts: []clientcmdv1.NamedContext{{Name: name, Context: clientcmdv1.Context{Cluster: cluster, AuthInfo: name}}},
	}, nil
}
