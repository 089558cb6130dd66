/* SPDX-License-Identifier: Apache-2.0 */
/* Classifies the query parameters of an S3 request. Some select an operation, some stand for headers, and applications add their own. */
#pragma once

#include "gateway/s3/protocol/signature.h"

/* Whether @word is in @list, which is separated by spaces. */
bool s3_has_word(const char *list, const char *word);

/* Whether the parameter, in any case, selects an operation of the S3 API or what it acts on. Such a parameter must never be ignored. */
bool s3_query_is_selector(const char *name);
/* Whether SDKs move the header of this name into the query of a presigned URL. */
bool s3_query_is_header(const char *name);
/* Adds those parameters to the headers of a message whose signature has been verified. */
void s3_query_hoist(struct s3_message *m);
