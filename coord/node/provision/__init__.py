"""The files of a secured cluster: configurations, certificates and the credentials of the first
administrator. All of it is made on one machine, without the network."""
