/** How requests are retried after a transient failure. */
export interface RetryPolicy {
  readonly attempts: number;
  readonly baseDelayMs: number;
  readonly maxDelayMs: number;
  readonly multiplier: number;
}

/** How to reach a bucket. Whatever is left out comes from `env`, or has a default. */
export interface BlobSettings {
  /** Where credentials are looked up; `process.env` by default. */
  readonly env?: Readonly<Record<string, string | undefined>> | undefined;
  readonly s3Sse?: "AES256" | "aws:kms" | "aws:kms:dsse" | undefined;
  readonly s3KmsKeyId?: string | undefined;
  readonly awsRegion?: string | undefined;
  readonly awsKmsKeyId?: string | undefined;
  readonly azureKey?: string | undefined;
  readonly azureEndpoint?: string | undefined;
  readonly azureSasToken?: string | undefined;
  /** A file that holds the SAS token. It is read again, so the token can be renewed in place. */
  readonly azureSasTokenFile?: string | undefined;
  /** Memory for bodies whose length is not known yet. */
  readonly bufferBytesMax?: number | undefined;
  /** @internal Gets notes on AWS settings that affect the host; by default the process warns. */
  readonly onEndpoint?: ((message: string) => void) | undefined;
  readonly retry?: Partial<RetryPolicy> | undefined;
}
