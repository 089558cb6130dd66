/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The certificate and private key for HTTPS. Both files are checked every few seconds, and a renewed pair is used for new connections
 * without a restart. A process can have only one struct tls.
 */
#pragma once

#include <gnutls/abstract.h>

#include "common/env/env.h"

struct tls;

/* Reads both files synchronously. On an error, @err describes the problem. The env must be freed before the result. */
TC_MUST_CHECK int tls_open(struct env *env, const char *cert, const char *key, struct tls **ret, char *err, size_t err_size);
/* Accepts NULL. Connections must have ended. */
void tls_close(struct tls *t);

/* The callback through which libmicrohttpd gets the certificate for each connection (gnutls_certificate_retrieve_function2). */
int tls_choose(gnutls_session_t session, const gnutls_datum_t *issuers, int n_issuers, const gnutls_pk_algorithm_t *algorithms,
               int n_algorithms, gnutls_pcert_st **ret_certs, unsigned *ret_n, gnutls_privkey_t *ret_key);
